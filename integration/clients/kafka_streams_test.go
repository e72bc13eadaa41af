package clients

// The application in kafka-streams reads numbers from countedTopic, and repartitions them by their remainder.
// It keeps a tally for each remainder in a table, and one for each remainder and window in a window store.
// Both go to totalsTopic. It is at-least-once, so a tally may count a number twice, but must never lack one.

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/millrace/millrace/integration/rig"
)

const (
	streamsID         = "tally" // application.id, which is the group's id and begins the names of its internal topics
	streamsPartitions = 3
	totalsTopic       = "totals"
)

// streamsUser has only the permissions that the guide names.
var streamsUser = platformUser{name: "tally", tags: "kafka-alter", permissions: []string{
	"--configure", `^tally-`,
	"--write", `^(totals(-\d+)?|tally-.*|amq\.group\.tally)$`,
	"--read", `^(orders(-\d+)?|tally-.*)$`,
}}

// streamsSettings only shorten the test. The defaults are 30 s for commits and purges, 45 s for a session and 50 MiB for a segment.
var streamsSettings = fmt.Sprint("commit.interval.ms=1000 repartition.purge.interval.ms=2000 session.timeout.ms=20000 topic.segment.bytes=", streamsSegmentBytes)

// assignedGeneration matches what Java's consumer logs as a group's leader.
var assignedGeneration = regexp.MustCompile(`Finished assignment for group at generation (\d+)`)

// A streamsRun is a producer and two instances of the application.
type streamsRun struct {
	*platform
	program  countingProgram
	group    *countingGroup
	producer *countedProducer
	first    int // the producer's first number
	totals   *streamsTotals
}

func TestKafkaStreams_kills(t *testing.T)   { killUnderStreams(t, platformOnMillrace) }
func TestKafkaStreams_onKafka(t *testing.T) { killUnderStreams(t, platformOnKafka) }

// killUnderStreams kills every node in turn, and then the instance that leads the group.
func killUnderStreams(t *testing.T, start platformStarter) {
	r := startStreamsRun(t, start)
	r.killEachNode(r.catchUp)
	r.leader().kill()
	r.catchUp("the kill of the group's leader")
	r.startInstance()
	r.awaitSharedWork("the start of an instance")
	r.wantRepartitionBounded()
	r.finish()
	r.wantRepartitionPurged()
}

// The backup is made under load, and lacks the last records. The application follows the guide: it stops before the
// restore, and starts without its local state. It must then count all that the restored topic holds.
func TestKafkaStreams_restore(t *testing.T) {
	r := startStreamsRun(t, platformOnMillrace)
	r.wantRepartitionBounded() // so that the backup has a trimmed topic
	folder := r.backUp()
	r.catchUp("the backup")
	sent := len(r.producer.stop())
	stopCountingInstances(t, r.group.instances)
	r.totals.stop()

	r.restore(folder)
	r.deploy(sent)
	r.replaceInstances()
	r.finish()
	r.wantRepartitionPurged()
}

// The instances keep running, with their local state. One then takes over the other's tasks while the former primary is
// still up. If it learnt a changelog's end from there, over an old connection, it would restore too little and lose counts.
func TestKafkaStreams_switch(t *testing.T) {
	r := startStreamsRun(t, platformWithStandby)
	r.wantRepartitionBounded() // so that the feed starts with a trimmed topic
	r.switchOver("dr")
	r.awaitSharedWork("the switch")
	r.leader().kill()
	r.catchUp("the kill of the group's leader")
	for _, n := range r.sites.standby.Nodes {
		n.Kill()
	}
	r.catchUp("the end of the former primary")
	r.replaceInstances()
	r.wantRepartitionBounded()
	r.finish()
	r.wantRepartitionPurged()
}

// The application purges records that a stopped standby has not copied. The standby must step over them, and free its own
// units. A switch then shows that it lacks nothing else.
func TestKafkaStreams_standby(t *testing.T) {
	r := startStreamsRun(t, platformWithStandby)
	r.sites.createFeed("dr").Run("mirror status --wait dr")
	standby := r.sites.standby
	for range 2 {
		for _, n := range standby.Nodes {
			n.Kill()
		}
		r.awaitPurgeBeyondEnd()
		standby.Restart(standby.Nodes...)
		awaitHealthyCluster(t, standby)
		rig.Site{T: t, Node: standby.Nodes[0]}.Run("mirror status --wait dr") // it fails for a halted mirror
		r.wantRepartitionBounded()
		r.wantRepartitionBoundedOn(millraceNodes(t, standby).nodes, "standby node")
	}
	r.sites.swap("dr")
	r.use(r.sites.primary)
	r.awaitSharedWork("the switch")
	r.finish()
	r.wantRepartitionPurged()
}

// Millrace has no transactions. The application must end with a clear error, and not hang or run without them.
func TestKafkaStreams_exactlyOnce(t *testing.T) {
	application := installStreams(t)
	p := platformOnMillrace(t, streamsUser)
	p.createTopic(countedTopic, streamsPartitions)
	p.createTopic(totalsTopic, streamsPartitions)
	application.stopsAt = []string{"start"}
	g := newCountingGroup(t, application.with("processing.guarantee=exactly_once_v2 state.dir="+t.TempDir()), streamsID, p.addrs)
	g.startInstance()
	rig.Within(t, "the application ends", countedWithin, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return g.stops > 0
	})
	if log := string(rig.ReadFile(t, g.instances[0].log.Name())); !strings.Contains(log, "TransactionalIdAuthorizationException") {
		t.Errorf("the application has ended for another reason:\n%s", countingLogTail(g.instances[0].log))
	}
}

func installStreams(t *testing.T) countingProgram {
	needKafkaApplications(t)
	p := countingClient{language: language{name: "kafka-streams", build: mavenBuild, command: countingClientNamed("kafka-java").command}}.install(t)
	p.login = streamsUser.name
	return p
}

func startStreamsRun(t *testing.T, start platformStarter) *streamsRun {
	r := &streamsRun{program: installStreams(t)}
	r.platform = start(t, streamsUser)
	if r.sites == nil {
		r.createTopic(countedTopic, streamsPartitions)
	}
	r.createTopic(totalsTopic, streamsPartitions)
	r.deploy(0)
	return r
}

// deploy starts the producer at a number, and two instances without local state.
func (r *streamsRun) deploy(first int) {
	r.awaitHealthy()
	r.first = first
	r.producer = startCountedProducer(r.t, r.addrs, streamsPartitions, func(n int) *kgo.Record { return plainNumber(first + n) })
	r.totals = followStreamsTotals(r.t, r.addrs)
	r.group = newCountingGroup(r.t, r.program, streamsID, r.addrs)
	r.startInstance()
	r.startInstance()
	r.awaitSharedWork("the start of an instance")
}

func (r *streamsRun) startInstance() {
	r.group.startInstanceWith(streamsSettings + " state.dir=" + r.t.TempDir())
}

// replaceInstances makes the application rebuild all of its state from the changelogs.
func (r *streamsRun) replaceInstances() {
	for _, i := range slices.Clone(r.group.instances) {
		i.kill()
	}
	r.startInstance()
	r.catchUp("the loss of all local state")
}

// awaitSharedWork waits until the group has two members with partitions, and they have caught up.
func (r *streamsRun) awaitSharedWork(after string) {
	r.t.Helper()
	admin := r.dial() // an older connection may lead to a former primary
	defer admin.Close()
	rig.Retry(r.t, countedWithin, func() error {
		_, shares, err := describeShares(r.t.Context(), admin, streamsID)
		if err == nil && (len(shares) != 2 || shares[0] == 0) {
			return fmt.Errorf("K5: the members have %v partitions:\n%s", shares, countingLogTail(r.group.instances[0].log))
		}
		return err
	})
	r.catchUp(after)
}

// leader returns the instance that has computed the latest assignment.
func (r *streamsRun) leader() *countingInstance {
	leader := slices.MaxFunc(r.group.instances, func(a, b *countingInstance) int {
		return a.lastLogged(assignedGeneration) - b.lastLogged(assignedGeneration)
	})
	if leader.lastLogged(assignedGeneration) < 0 {
		r.t.Fatal("no instance has led the group")
	}
	return leader
}

// catchUp waits until the tallies have all records so far, and a new one of each partition.
func (r *streamsRun) catchUp(after string) {
	r.t.Helper()
	begin := time.Now()
	r.producer.awaitRound()
	r.awaitTallies()
	r.t.Logf("FIGURE %s: caught up %.0f s after %s", r.t.Name(), time.Since(begin).Seconds(), after)
}

func (r *streamsRun) awaitTallies() (orders countedLog) {
	r.t.Helper()
	orders = readCountedLog(r.t, r.addrs, streamsPartitions, countedTopic)
	rig.Retry(r.t, countedWithin, func() error { return r.totals.cover(orders) })
	return orders
}

func (r *streamsRun) finish() {
	r.t.Helper()
	acknowledged := r.producer.stop()
	orders := r.awaitTallies()
	for _, record := range acknowledged {
		if orders[r.first+record.number] == nil {
			r.t.Fatalf("K1: %s lacks %v", countedTopic, record)
		}
	}
	table, windows := r.totals.counts()
	r.t.Logf("FIGURE %s: %d records; the table counts %d, and the windows %d", r.t.Name(), len(orders), table, windows)
}
