package clients

// In these tests, counting applications use Kafka's consumer protocol (KIP-848). franz-go falls back to the classic one
// in silence, so each test asks the broker which one a group uses.

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The settings that choose a protocol.
const (
	consumerProtocol = "group.protocol=consumer"
	classicProtocol  = "group.protocol=classic"
)

// protocolLibraries are those that have the consumer protocol.
var protocolLibraries = []string{"kafka-java", "kafka-spring", "kafka-librdkafka", "kafka-franz", "kafka-platformatic"}

func TestKafkaProtocol_faults(t *testing.T) {
	programs := installProtocolLibraries(t)
	c := harness.StartCluster(t, 3, harness.WithKafka)
	playProtocolFaults(startCountingRun(t, countOnMillrace(t, c, countedPartitions), programs))
}

func TestKafkaProtocol_faultsOnKafka(t *testing.T) {
	programs := installProtocolLibraries(t)
	playProtocolFaults(startCountingRun(t, countOnKafka(t, countedPartitions, countedTopic), programs))
}

func installProtocolLibraries(t *testing.T) (programs []countingProgram) {
	needKafkaApplications(t)
	for _, name := range protocolLibraries {
		if isChosenApplication(name) {
			programs = append(programs, installLibrary(t, name).with(consumerProtocol))
		}
	}
	if len(programs) == 0 {
		t.Fatalf("APPLICATIONS names none of %q", protocolLibraries)
	}
	return programs
}

// playProtocolFaults takes the groups through a deploy, the kill of a member, and the kill of each node.
func playProtocolFaults(r *countingRun) {
	phase := func(name string, step func()) {
		r.phase(name, step)
		awaitProtocols(r.t, r.producer.client, r.groups)
	}
	phase("deploy", r.deploy)
	phase("killed member", r.replaceKilledMember)
	phase(phaseKilled, func() { r.killEachNode(func(string) { r.catchUp() }) })
	r.finish()
}

// replaceKilledMember kills one instance of each application, and starts another. The partitions of the killed one are
// read again only once its session has ended.
func (r *countingRun) replaceKilledMember() {
	for _, g := range r.groups {
		g.instances[0].kill()
		g.startInstance()
	}
}

// awaitProtocols waits until the broker describes each group as stable, with its instances and their protocols.
func awaitProtocols(t *testing.T, client *kgo.Client, groups []*countingGroup) {
	t.Helper()
	for _, g := range groups {
		var want []string
		for _, i := range g.instances {
			want = append(want, i.program.protocol())
		}
		slices.Sort(want)
		rig.Retry(t, countedWithin, func() error {
			got, err := describeProtocols(t.Context(), client, g.name)
			if err == nil && !slices.Equal(got, want) {
				return fmt.Errorf("the members of %s use %q, want %q", g.name, got, want)
			}
			return err
		})
	}
}

// protocol returns consumerProtocol or classicProtocol.
func (p countingProgram) protocol() string {
	if slices.Contains(strings.Split(p.settings, ","), consumerProtocol) {
		return consumerProtocol
	}
	return classicProtocol
}

// describeProtocols returns the sorted protocols of a stable group's members.
func describeProtocols(ctx context.Context, client *kgo.Client, group string) (protocols []string, err error) {
	described, err := describeConsumerGroup(ctx, client, group)
	if errors.Is(err, kerr.GroupIDNotFound) { // it is a classic group
		_, shares, err := describeShares(ctx, client, group)
		return slices.Repeat([]string{classicProtocol}, len(shares)), err
	}
	if err != nil {
		return nil, err
	}
	if described.State != "Stable" {
		return nil, fmt.Errorf("%s is in the state %q", group, described.State)
	}
	byType := map[int8]string{0: classicProtocol, 1: consumerProtocol}
	for _, member := range described.Members {
		protocols = append(protocols, byType[member.MemberType])
	}
	slices.Sort(protocols)
	return protocols, nil
}

func describeConsumerGroup(ctx context.Context, client *kgo.Client, group string) (described kmsg.ConsumerGroupDescribeResponseGroup, err error) {
	answer, err := (&kmsg.ConsumerGroupDescribeRequest{Groups: []string{group}}).RequestWith(ctx, client)
	if err != nil {
		return described, err
	}
	return answer.Groups[0], kerr.ErrorForCode(answer.Groups[0].ErrorCode)
}

func TestKafkaProtocol_roll(t *testing.T)        { rollProtocols(t, platformOnMillrace) }
func TestKafkaProtocol_rollOnKafka(t *testing.T) { rollProtocols(t, platformOnKafka) }

// rollProtocols rolls a Java group of three under load to the consumer protocol and back, one member at a time.
func rollProtocols(t *testing.T, start platformStarter) {
	needKafkaApplications(t)
	java := installLibrary(t, "kafka-java")
	p := start(t, readerOfOrders)
	p.createTopic(countedTopic, rolledPartitions)
	p.awaitHealthy()
	producer := startCountedProducer(t, p.addrs, rolledPartitions, plainNumber)
	g := newCountingGroup(t, java, rolledGroup, p.addrs, countedTopic)
	groups := []*countingGroup{g}
	for range evenShares {
		g.startInstanceWith(fromEarliest)
	}
	awaitInstances(t, groups)
	awaitProtocols(t, producer.client, groups)

	for _, protocol := range []string{consumerProtocol, classicProtocol} {
		first := producer.sent()
		g.beginPhase(protocol)
		for range evenShares {
			stopCountingInstances(t, g.instances[:1])
			g.startInstanceWith(fromEarliest + "," + protocol)
			awaitInstances(t, groups)
			awaitProtocols(t, producer.client, groups)
			awaitHandled(t, groups, producer.awaitRound())
		}
		t.Logf("FIGURE %s, to %s: %s", t.Name(), protocol, g.summary(producer.acknowledged(first)))
	}
	records := producer.stop()
	awaitHandled(t, groups, records)
	t.Logf("FIGURE %s: %d records, and none is missed", t.Name(), len(records))
}

const fromEarliest = "auto.offset.reset=earliest"

var readerOfOrders = platformUser{name: countingUser, permissions: []string{"--read", `^orders(-\d+)?$`, "--groups", ".*"}}

func (programs runningPrograms) with(settings string) runningPrograms {
	return runningPrograms{java: programs.java.with(settings), librdkafka: programs.librdkafka.with(settings), franz: programs.franz.with(settings)}
}

// awaitProtocols asks through a new client, because an older one may be connected to a former primary.
func (r *topicsRun) awaitProtocols() {
	r.t.Helper()
	client := dialAsKafkaGuest(r.t, r.addrs)
	defer client.Close()
	awaitProtocols(r.t, client, r.groups)
}

// Two sites behind one address switch there and back, and the same processes run from start to end.
func TestKafkaProtocol_switch(t *testing.T) {
	s := startSwitchedSites(t, installRunningPrograms(t).with(consumerProtocol), harness.StartCluster, harness.StartCluster)
	for _, feed := range []string{"dr", "back"} {
		s.switchOver(feed)
		s.run.awaitProtocols()
	}
	s.finish()
}

// Two of three nodes behind one address are down for longer than a session lasts.
func TestKafkaProtocol_lostQuorum(t *testing.T) {
	programs := installRunningPrograms(t).with(consumerProtocol)
	c, addr := startBehindOneAddress(t, harness.StartCluster)
	r := newTopicsRun(t, c.Nodes[0], addr)
	halt := programs.start(r)
	down := c.Nodes[:2]
	for _, n := range down {
		n.Kill()
	}
	time.Sleep(frozenFor)
	c.Restart(down...)
	r.catchUp("the quorum has returned")
	r.awaitProtocols()
	halt()
	r.finish(0)
}

// startBehindOneAddress starts three nodes that all advertise one load balancer.
func startBehindOneAddress(t *testing.T, start clusterStarter) (c *harness.Cluster, addr string) {
	var routed atomic.Pointer[[]string]
	routed.Store(new([]string))
	addr = fmt.Sprint("localhost:", harness.StartBalancer(t, func() []string { return *routed.Load() }))
	c = start(t, 3, harness.WithKafka, "--kafka-advertised", addr)
	routed.Store(new(c.KafkaAddrs()))
	return c, addr
}
