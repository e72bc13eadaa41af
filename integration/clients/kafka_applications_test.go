package clients

// The folder of each countingClient holds a counting application, as a user would write it from the library's
// examples. It is told BROKERS, LOGIN, PASSWORD and its ROLE. SETTINGS is empty unless a test is about a setting,
// so the application has the library's timeouts, assignors and start, which is usually `latest`. Lists have commas.
//
// In the role consume, it reads TOPICS as a member of GROUP, and prints "record TOPIC PARTITION OFFSET VALUE" for
// each record. It closes its consumer on SIGTERM, and ends at any error that the library passes on, unless that
// only tells of a missing topic, a lost session or lost records.
//
// In the role produce, it sends a record for each line "TOPIC VALUE" of its input, with the value as the key too.
// It prints the same "record" line for an acknowledgement, or else "failed VALUE REASON". It ends if the library
// can't go on. The application on Spring lacks this role.
//
// Only the Java application has the role commit, in which it joins GROUP and obeys the lines of its input. It answers
// "commit OFFSET METADATA" with "done", and "fetch" with "done" and each partition's OFFSET:METADATA, or else with "failed REASON".
//
// APPLICATIONS=kafka-java,kafka-js limits the tests that run many applications, such as TestKafkaLibraries, to those.
// With -artifacts, go test keeps all logs.

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

const (
	countedTopic      = "orders"
	countedPartitions = 48
	countingUser      = "counter"
	countingPassword  = "secret"
	// countedWithin allows for several of the clients' timeouts in a row, which last up to a minute each.
	countedWithin = 4 * time.Minute
	// frozenFor outlasts the longest default session timeout, which is 45 s.
	frozenFor = 50 * time.Second
)

// The phases in which an application may stop.
const (
	phaseFrozen     = "frozen node"
	phaseKilled     = "killed node"
	phaseRolling    = "rolling restart"
	phasePermission = "wrong permission"
)

// A countingClient is a library's counting application.
type countingClient struct {
	language
	// folder has the program, if the name does not say that.
	folder string
	// idempotentByDefault is set if the library's producer is.
	idempotentByDefault bool
	// acksOne is set if the producer's default is acks=1, so that Kafka may lose its acknowledged records.
	acksOne bool
	// stopsAt lists the phases in which the application may stop, because it does on Kafka.
	// The tests whose names end in _onKafka check that. A stop in any other phase fails the test.
	stopsAt []string
	// waitsForFrozenNode is set if the library retries a frozen node for minutes, on Kafka too.
	waitsForFrozenNode bool
}

// smallJVM lets many JVMs share a small machine.
var smallJVM = []string{"java", "-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1"}

var countingClients = []countingClient{
	{
		language: language{
			name:    "kafka-java",
			build:   mavenBuild,
			command: slices.Concat(smallJVM, []string{"-Dorg.slf4j.simpleLogger.showDateTime=true", "-Dorg.slf4j.simpleLogger.dateTimeFormat=HH:mm:ss.SSS", "-cp", ".:lib/*", "Program"}),
		},
		stopsAt: []string{phasePermission},

		idempotentByDefault: true,
	},
	{
		language: language{
			name:    "kafka-spring",
			build:   "rm -rf lib && mvn -B -q dependency:copy-dependencies -DoutputDirectory=lib && javac -proc:none -cp 'lib/*' -d . Application.java",
			command: slices.Concat(smallJVM, []string{"-cp", ".:lib/*", "shop.Application"}),
		},
		stopsAt: []string{phasePermission},
	},
	{
		language: language{name: "kafka-librdkafka", build: pipInstall, command: python},
		stopsAt:  []string{phasePermission},
	},
	{
		language:           language{name: "kafka-sarama", build: goBuild, command: []string{"./program"}},
		acksOne:            true,
		waitsForFrozenNode: true,
	},
	{
		language: language{name: "kafka-python", build: pipInstall, command: python},
		stopsAt:  []string{phasePermission},

		idempotentByDefault: true,
	},
	{
		language: language{name: "kafka-js", build: javascript.build, command: javascript.command},
		stopsAt:  []string{phasePermission},

		waitsForFrozenNode: true,
	},
}

// countingClientNamed returns one of countingClients.
func countingClientNamed(name string) countingClient {
	return countingClients[slices.IndexFunc(countingClients, func(c countingClient) bool { return c.name == name })]
}

// A countingNode is a node of Millrace or of Kafka.
type countingNode interface {
	Kill()
	Pause()
	Continue()
	Stop() (exitCode int)
	Restart()
}

// A countingCluster has three nodes, countedTopic and countingUser.
type countingCluster struct {
	nodes []countingNode
	addrs []string // of the nodes' Kafka ports
	// permit gives countingUser the right to read, or takes it away.
	permit func(reads bool)
	// awaitHealthy returns once the cluster can spare any node.
	awaitHealthy func()
}

// killEachNode kills the nodes in turn. Each stays down until catchUp has returned.
func (c countingCluster) killEachNode(catchUp func(after string)) {
	for i, n := range c.nodes {
		c.awaitHealthy()
		n.Kill()
		catchUp(fmt.Sprint("the kill of node ", i+1))
		n.Restart()
	}
	c.awaitHealthy()
}

// A countingRun is a cluster with one producer, and a group for each application.
type countingRun struct {
	t *testing.T
	countingCluster
	producer *countedProducer
	groups   []*countingGroup
}

// Six applications with default settings miss no record once they have committed.
func TestKafkaApplications(t *testing.T) {
	programs := installCountingClients(t)
	c := harness.StartCluster(t, 3, harness.WithKafka, "--stop-drain-timeout", "5s", "--leaders-balance", "on")
	operator := rig.Site{T: t, Node: c.Nodes[0]}
	r := startCountingRun(t, countOnMillrace(t, c, countedPartitions), programs)

	// The first node coordinates every group after a start, so each of its faults follows one.
	r.phase("deploy", r.deploy)
	r.phase(phaseFrozen, r.freezeCoordinator)
	r.phase("grow", func() { r.grow(operator, countedPartitions+2) })
	r.phase("rewind", func() { r.rewind(operator) })
	r.phase(phaseKilled, r.killCoordinator)
	r.phase(phaseRolling, r.restartNodes)
	r.phase(phasePermission, r.revokePermission)
	r.finish()
}

// needKafkaApplications skips a test of counting applications unless it is asked for.
func needKafkaApplications(t *testing.T) {
	t.Helper()
	harness.LongCase(t)
	skipUnlessChosen(t, "kafka-applications")
}

func installCountingClients(t *testing.T) (programs []countingProgram) {
	needKafkaApplications(t)
	for _, c := range countingClients {
		if isChosenApplication(c.name) {
			programs = append(programs, c.install(t))
		}
	}
	if len(programs) == 0 {
		t.Fatalf("APPLICATIONS=%s names no application", os.Getenv("APPLICATIONS"))
	}
	return programs
}

func isChosenApplication(name string) bool {
	chosen := os.Getenv("APPLICATIONS")
	return chosen == "" || slices.Contains(strings.Split(chosen, ","), name)
}

// millraceNodes returns a countingCluster that still lacks its topic, its user and permit.
func millraceNodes(t *testing.T, c *harness.Cluster) countingCluster {
	cluster := countingCluster{addrs: c.KafkaAddrs(), awaitHealthy: func() { awaitHealthyCluster(t, c) }}
	for _, n := range c.Nodes {
		cluster.nodes = append(cluster.nodes, n)
		log := createCountingLog(t, n.Name)
		t.Cleanup(func() { fmt.Fprint(log, n.Log()) })
	}
	return cluster
}

func countOnMillrace(t *testing.T, c *harness.Cluster, partitions int) countingCluster {
	operator := rig.Site{T: t, Node: c.Nodes[0]}
	cluster := millraceNodes(t, c)
	cluster.permit = func(reads bool) {
		pattern := "^payments$"
		if reads {
			pattern = "^" + countedTopic + `(-\d+)?$`
		}
		for _, n := range c.Nodes { // so that all of them know
			n.Run(t, "permission", "set", countingUser, "--read", pattern, "--groups", ".*").Want(0)
		}
	}
	operator.StartCommand(t, strings.NewReader(countingPassword+"\n"), "user", "add", countingUser).Finish().Want(0)
	operator.Run(fmt.Sprint("super create ", countedTopic, " --timeout 1m --partitions ", partitions))
	return cluster
}

// awaitHealthyCluster returns once the cluster can spare any node.
func awaitHealthyCluster(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		rig.Retry(t, countedWithin, func() error {
			if outcome := n.Run(t, "check", "quorum", n.Name); outcome.Code != 0 {
				return fmt.Errorf("the cluster can't spare %s: %v", n.Name, outcome)
			}
			return nil
		})
	}
}

// startCountingRun starts one instance of each application, and waits until each has committed on every partition.
func startCountingRun(t *testing.T, cluster countingCluster, programs []countingProgram) *countingRun {
	cluster.permit(true)
	cluster.awaitHealthy()
	r := &countingRun{t: t, countingCluster: cluster, producer: startCountedProducer(t, cluster.addrs, countedPartitions, plainNumber)}
	for _, p := range programs {
		g := newCountingGroup(t, p, groupCoordinatedBy(t, r.producer.client, cluster.addrs[0], p.name), cluster.addrs, countedTopic)
		g.startInstance()
		r.groups = append(r.groups, g)
	}
	for _, g := range r.groups {
		rig.Retry(t, countedWithin, func() error { return r.producer.hasCommitted(g.name) })
		g.expectFrom(r.producer.sent())
	}
	r.catchUp()
	return r
}

// phase runs a step, waits until the applications have caught up, and prints what they went through.
func (r *countingRun) phase(name string, step func()) {
	begin, first := time.Now(), r.producer.sent()
	r.t.Logf("%s: %s", begin.Format(time.TimeOnly), name)
	for _, g := range r.groups {
		g.beginPhase(name)
	}
	step()
	r.catchUp()
	awaitInstances(r.t, r.groups)
	records := r.producer.acknowledged(first)
	for _, g := range r.groups {
		r.t.Logf("FIGURE %s, %s, %.0f s: %s", g.program.name, name, time.Since(begin).Seconds(), g.summary(records))
	}
}

// catchUp waits until every application has handled all records so far, and a new one in each partition.
func (r *countingRun) catchUp() {
	r.t.Helper()
	awaitHandled(r.t, r.groups, r.producer.awaitRound())
}

func awaitHandled(t *testing.T, groups []*countingGroup, records []countedRecord) {
	t.Helper()
	rig.Retry(t, countedWithin, func() error {
		var missing []string
		for _, g := range groups {
			if err := g.hasHandled(records); err != nil {
				missing = append(missing, err.Error())
			}
		}
		if missing != nil {
			return fmt.Errorf("K3: %s", strings.Join(missing, "; "))
		}
		return nil
	})
}

// awaitInstances waits until every instance takes part in the work.
func awaitInstances(t *testing.T, groups []*countingGroup) {
	t.Helper()
	since := time.Now()
	for _, g := range groups {
		rig.Retry(t, countedWithin, func() error { return g.allWorkSince(since) })
	}
}

// deploy replaces each application's instance with two new ones, which work beside it first.
func (r *countingRun) deploy() {
	var old []*countingInstance
	for _, g := range r.groups {
		old = append(old, g.instances...)
		g.startInstance()
		g.startInstance()
	}
	awaitInstances(r.t, r.groups)
	stopCountingInstances(r.t, old)
}

// freezeCoordinator lasts beyond all session timeouts, and until the applications that can get around the node have done so.
func (r *countingRun) freezeCoordinator() {
	r.nodes[0].Pause()
	time.Sleep(frozenFor)
	able := slices.DeleteFunc(slices.Clone(r.groups), func(g *countingGroup) bool { return g.program.waitsForFrozenNode })
	awaitHandled(r.t, able, r.producer.awaitRound())
	r.nodes[0].Continue()
	r.awaitHealthy()
}

func (r *countingRun) killCoordinator() {
	r.nodes[0].Kill()
	r.catchUp()
	r.nodes[0].Restart()
	r.awaitHealthy()
}

func (r *countingRun) restartNodes() {
	for _, n := range r.nodes {
		n.Stop()
		n.Restart()
		r.awaitHealthy()
	}
}

func (r *countingRun) revokePermission() {
	r.permit(false)
	time.Sleep(missingFor)
	r.permit(true)
}

func (r *countingRun) grow(operator rig.Site, partitions int) {
	operator.Run(fmt.Sprint("stream grow ", countedTopic, " --yes --partitions ", partitions))
	r.producer.usePartitions(partitions)
}

// rewind stops the applications, and lets them read everything again. The topic also grows while they are away.
func (r *countingRun) rewind(operator rig.Site) {
	stopApplications(r.t, r.groups)
	for _, g := range r.groups {
		operator.Run(fmt.Sprint("tracking set ", countedTopic, " ", g.name, " first --yes --timeout 1m"))
		g.expectFrom(0)
	}
	r.grow(operator, r.producer.partitions+2)
	r.producer.awaitRound()
	for _, g := range r.groups {
		g.startInstance()
		g.startInstance()
	}
	awaitInstances(r.t, r.groups)
}

func stopApplications(t *testing.T, groups []*countingGroup) {
	t.Helper()
	var all []*countingInstance
	for _, g := range groups {
		all = append(all, g.instances...)
	}
	stopCountingInstances(t, all)
}

// finish stops the producer, and checks that the applications have handled its last record too.
func (r *countingRun) finish() {
	records := r.producer.stop()
	awaitHandled(r.t, r.groups, records)
	stopApplications(r.t, r.groups)
	r.t.Logf("FIGURE %s: %d records on %d partitions; %d applications missed none", r.t.Name(), len(records), r.producer.partitions, len(r.groups))
}
