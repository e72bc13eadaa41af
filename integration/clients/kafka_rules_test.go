package clients

import (
	"flag"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/kafkaforms"
	"github.com/millrace/millrace/integration/rig"
)

var ruleStories = flag.Bool("kafka.stories", false, "print what the members of Kafka groups did and got, even if a test passes")

// A ruleTest runs once for each kind of member. Tests write Kafka's error codes as numbers.
type ruleTest struct {
	name  string
	kinds []scriptedKind
	check func(*ruleGroup, scriptedKind)
	// oneAddress puts a load balancer in front of the nodes. A test that harmsNodes gets a cluster of its own.
	oneAddress, harmsNodes bool
}

var scriptedOnlyJava = []scriptedKind{scriptedJavaEager}

var ruleTests = []ruleTest{
	{name: "any-node/coordinator", kinds: scriptedBoth, check: ruleOneCoordinator},
	{name: "any-node/heartbeats", kinds: scriptedBoth, check: ruleHeartbeatsAtAnyNode, oneAddress: true},
	{name: "joining/abandoned", kinds: scriptedBoth, check: ruleAbandonedJoin},
	{name: "joining/unreadable", kinds: scriptedBoth, check: ruleUnreadablePartition},
	{name: "joining/growth", kinds: scriptedBoth, check: ruleAddedPartitions},
	{name: "index/shift", kinds: []scriptedKind{scriptedJavaCooperative, scriptedLibrdkafkaEager.with("roundrobin")}, check: ruleSpreadsSmallTopics},
	{name: "index/range", kinds: []scriptedKind{scriptedJavaEager, scriptedLibrdkafkaEager}, check: ruleChangeToRange},
	{name: "index/stream-members", kinds: scriptedAll, check: ruleChangeOfProtocol},
	{name: "heartbeat/stale", kinds: scriptedBoth, check: ruleWithoutQuorum, harmsNodes: true},
	{name: "release/rebalance", kinds: scriptedAll, check: ruleRebalance},
	{name: "release/one-address", kinds: scriptedAll, check: ruleRebalance, oneAddress: true},
	{name: "release/dropped-topic", kinds: scriptedAll, check: ruleDroppedTopic},
	{name: "waiting", kinds: scriptedBoth, check: ruleHoldsAJoin},
	{name: "restarts/direct", kinds: scriptedOnlyJava, check: ruleRestarts, harmsNodes: true},
	{name: "restarts/one-address", kinds: scriptedOnlyJava, check: ruleRestarts, harmsNodes: true, oneAddress: true},
	{name: "restarts/frozen-node", kinds: scriptedBoth, check: ruleFrozenNode, harmsNodes: true, oneAddress: true},
	{name: "leaving/session", kinds: scriptedAll, check: ruleSessionTimeout},
	{name: "leaving/rebalance-timeout", kinds: scriptedBoth, check: ruleRebalanceTimeout},
	{name: "leaving/revoked", kinds: scriptedBoth, check: ruleRevokedPartition},
	{name: "leaving/deleted-topic", kinds: scriptedBoth, check: ruleDeletedTopic},
	{name: "leaving/lost-node", kinds: []scriptedKind{scriptedLibrdkafkaEager}, check: ruleLostWithItsNode, harmsNodes: true},
	{name: "static", kinds: scriptedAll, check: ruleStaticMembers},
	{name: "assignors/accepted", kinds: scriptedOnlyJava, check: ruleAcceptedAssignors},
	{name: "assignors/refused", kinds: []scriptedKind{scriptedJavaEager.with("own")}, check: ruleRefusedAssignor, harmsNodes: true},
	{name: "generation", kinds: []scriptedKind{scriptedJavaEager, scriptedJavaCooperative}, check: ruleNewGeneration},
	{name: "commits", kinds: scriptedBoth, check: ruleCommitOfAnothersPartition},
	{name: "leaderless", kinds: scriptedAll, check: ruleLeaderlessPartition, harmsNodes: true},
}

// TestKafkaGroups checks how Java's consumer and librdkafka share partitions on three nodes. In each test, no record is
// missed, no partition has two holders, and each join has a new generation. Records repeat only where a test says so.
func TestKafkaGroups(t *testing.T) {
	harness.LongCase(t)
	programs := map[bool]program{true: scriptedJava.install(t), false: scriptedLibrdkafka.install(t)}
	shared := map[bool]*ruleCluster{false: startRuleCluster(t, false), true: startRuleCluster(t, true)}
	for _, test := range ruleTests {
		for _, kind := range test.kinds {
			t.Run(strings.ReplaceAll(test.name, "/", "_")+"_"+kind.String(), func(t *testing.T) {
				t.Parallel()
				cluster := shared[test.oneAddress]
				if test.harmsNodes {
					cluster = startRuleCluster(t, test.oneAddress)
				}
				g := newRuleGroup(t, cluster, programs)
				test.check(g, kind)
				g.finish()
			})
		}
	}
}

// pair returns two members that share the topics.
func (g *ruleGroup) pair(kind scriptedKind, settings ...string) (a, b *scriptedMember) {
	g.t.Helper()
	a = g.join(kind, settings...)
	g.awaitShared(a)
	b = g.join(kind, settings...)
	g.settle(a, b)
	return a, b
}

func (g *ruleGroup) want(is bool, format string, args ...any) {
	if !is {
		g.t.Helper()
		g.t.Fatalf(format, args...)
	}
}

// wantEntries checks how many members a node's catalog has for each partition.
func (g *ruleGroup) wantEntries(n *harness.Node, count int) {
	g.t.Helper()
	entries := g.entries(n)
	for _, p := range g.partitions() {
		g.want(len(entries[p]) == count, "%s has %+v for %s, want %d members", n.Name, entries[p], p, count)
	}
}

// Every node names the same coordinator, because librdkafka abandons a join when that answer changes.
func ruleOneCoordinator(g *ruleGroup, kind scriptedKind) {
	g.addTopic(3)
	var members []*scriptedMember
	for _, addr := range g.addrs {
		members = append(members, g.join(kind, "bootstrap.servers="+addr))
	}
	g.settle(members...)
	ports := map[int32]bool{}
	for _, broker := range g.producer.SeedBrokers() {
		answer, err := (&kmsg.FindCoordinatorRequest{CoordinatorKey: g.name}).RequestWith(g.t.Context(), kafkaforms.Broker{Requestor: broker})
		harness.Must(g.t, err)
		ports[answer.Port] = true
	}
	for _, m := range members {
		for _, call := range m.calls(kmsg.FindCoordinator, time.Time{}, 0) {
			ports[call.answer.(*kmsg.FindCoordinatorResponse).Port] = true
		}
	}
	g.want(len(ports) == 1, "the nodes name the coordinators %v", ports)
}

// Heartbeats and the leave count at any node, and not only at that of the join. The session lasts 6 s.
func ruleHeartbeatsAtAnyNode(g *ruleGroup, kind scriptedKind) {
	g.addTopic(4)
	a, b := g.pair(kind, "session.timeout.ms=6000")
	other := g.Others(a.node())[0]
	moved := time.Now()
	g.route(a.id, other)
	g.await("a session has passed", func() bool { return len(a.calls(kmsg.Heartbeat, moved.Add(7*time.Second))) > 0 })
	g.wantUndisturbed(moved, a, b)

	a.leave()
	left := a.awaitAnswer(kmsg.LeaveGroup, moved)
	g.want(left.code == 0 && left.node == other.Name, "got %v", left)
	g.wantEntries(other, 1)
	g.awaitShared(b)
}

// A client that never learns its id must hold no partitions, or they would pause for its session.
func ruleAbandonedJoin(g *ruleGroup, kind scriptedKind) {
	g.addTopic(4)
	a := g.prepare(kind)
	g.dropAnswer(a.id, kmsg.JoinGroup)
	a.subscribe(g.topics...)
	g.settle(a)
	joins := a.calls(kmsg.JoinGroup, time.Time{})
	g.want(len(joins) >= 3 && joins[0].code == 79 && joins[1].code == 79, "got %v, want 79 for the lost answer and the next", joins)
	g.wantEntries(a.node(), 1)

	// Later answers may be lost too.
	for _, key := range []kmsg.Key{kmsg.JoinGroup, kmsg.SyncGroup} {
		g.dropAnswer(a.id, key)
		b := g.join(kind)
		g.settle(a, b)
		b.leave()
		g.settle(a)
	}
}

// A member that can't read one partition gets an error and no partition, until it has the permission.
func ruleUnreadablePartition(g *ruleGroup, kind scriptedKind) {
	g.mayFail = true
	topic := g.addTopic(3)
	g.run("user", "add", g.name, "--new-password-file", rig.WriteFile(g.t, "password", g.name))
	g.run("permission", "set", g.name, "--read", "^"+topic+"(-[01])?$")
	a := g.join(kind, kind.login(g.name)...)
	a.awaitAnswer(kmsg.JoinGroup, time.Time{}, 30)
	a.awaitError("GroupAuthorizationException", "GROUP_AUTHORIZATION_FAILED")
	g.want(len(a.holds()) == 0, "it holds %v", a.holds())
	g.wantEntries(g.anyNode(), 0)
	g.run("permission", "set", g.name, "--read", ".*")
	g.awaitShared(a)
}

// Members at latest get an added partition from its first record, long before they would refresh their metadata.
func ruleAddedPartitions(g *ruleGroup, kind scriptedKind) {
	topic := g.addTopic(2)
	first := g.join(kind)
	g.awaitShared(first)
	first.leave()
	a, b := g.pair(kind, "auto.offset.reset=latest")
	g.run("stream", "grow", topic, "--partitions", "4", "--yes")
	g.producer = g.newClient()
	g.produce(topic, 2)
	g.produce(topic, 3)
	g.awaitShared(a, b)
}

// Topics of one partition don't all go to one member. A topic that is added later, and a stream member, fit in.
func ruleSpreadsSmallTopics(g *ruleGroup, kind scriptedKind) {
	for range 3 {
		g.addTopic(1)
	}
	a, b := g.pair(kind)
	last := g.addTopic(1)
	a.subscribe(g.topics...)
	b.subscribe(g.topics...)
	g.settle(a, b)

	c := g.joinOnStreamPort(last)
	g.await("the stream member joins", func() bool {
		return slices.ContainsFunc(g.entries(g.anyNode())[last+"/0"], func(m admin.GroupMember) bool { return m.Protocol != "kafka" })
	})
	a.subscribe(g.topics[:3]...)
	b.subscribe(g.topics[:3]...)
	g.await("the stream member gets its topic", func() bool { return len(c.holds()) == 1 })
	g.awaitHolders(1, a, b, c)
}

// After a rolling deploy to range, each member has the same partitions of both topics, as a join of the two needs.
func ruleChangeToRange(g *ruleGroup, kind scriptedKind) {
	left, right := g.addTopic(3), g.addTopic(3)
	isCopartitioned := func(m *scriptedMember) bool {
		held := m.holds()
		return !slices.ContainsFunc([]string{"/0", "/1", "/2"}, func(p string) bool {
			return slices.Contains(held, left+p) != slices.Contains(held, right+p)
		})
	}
	a, b := g.pair(kind.with("roundrobin"))
	g.want(!isCopartitioned(a), "roundrobin has given %v to one member, so the test would show nothing", a.holds())
	c := g.join(kind)
	a.leave()
	g.awaitHolders(2, b, c)
	d := g.join(kind)
	b.leave()
	g.awaitHolders(2, c, d)
	g.await("the topics are co-partitioned", func() bool { return isCopartitioned(c) && isCopartitioned(d) })
	g.awaitQuiet(c, d)
	g.awaitHolders(2, c, d)
	g.want(isCopartitioned(c) && isCopartitioned(d), "the members hold %v and %v", c.holds(), d.holds())
}

// A service moves from the stream port to the Kafka port and back, one instance at a time.
func ruleChangeOfProtocol(g *ruleGroup, kind scriptedKind) {
	topic := g.addTopic(6)
	members := []*scriptedMember{g.joinOnStreamPort(topic), g.joinOnStreamPort(topic)}
	g.awaitShared(members...)
	for _, onKafka := range []bool{true, true, false, false} {
		if onKafka {
			members = append(members, g.join(kind, "auto.offset.reset=latest"))
		} else {
			members = append(members, g.joinOnStreamPort(topic))
		}
		g.awaitShared(members...)
		members[0].leave()
		members = members[1:]
		g.awaitShared(members...)
	}
}

// A node that has lost the metadata's quorum stops confirming heartbeats, and no session ends because of the outage.
func ruleWithoutQuorum(g *ruleGroup, kind scriptedKind) {
	g.mayFail = true // librdkafka reports failed commits and connections
	g.addTopic(4)
	a, b := g.pair(kind, "session.timeout.ms=30000")
	others := g.Others(a.node())
	cut := time.Now()
	for _, n := range others {
		n.Pause()
	}
	g.await("the node stops confirming heartbeats", func() bool {
		return len(a.calls(kmsg.Heartbeat, time.Now().Add(-2*time.Second), 0)) == 0
	})
	for _, call := range a.calls(kmsg.Heartbeat, cut) {
		g.want(call.code == 0 || call.code == 15, "got %v", call)
	}
	for _, n := range others {
		n.Continue()
	}
	g.awaitShared(a, b)
	g.wantUndisturbed(cut, a, b)
}

// Members learn of a change by 27. An eager one gives up all partitions, and a cooperative one only those that move.
// With the third member, the first two must give partitions to each other, and must not wait for each other.
func ruleRebalance(g *ruleGroup, kind scriptedKind) {
	g.addTopic(6)
	a, b := g.pair(kind)
	c := g.prepare(kind)
	before := map[*scriptedMember][]string{a: a.holds(), b: b.holds()}
	began := time.Now()
	c.subscribe(g.topics...)
	g.settle(a, b, c)
	for m, had := range before {
		m.awaitAnswer(kmsg.Heartbeat, began, 27)
		if kind.isCooperative() {
			had = slices.DeleteFunc(had, func(p string) bool { return slices.Contains(m.holds(), p) })
		}
		gaveUp := m.gaveUp(began)
		if kind.isCooperative() {
			g.want(slices.Equal(gaveUp, had), "%s has given up %v, want %v", m.id, gaveUp, had)
		} else {
			g.want(!slices.ContainsFunc(had, func(p string) bool { return !slices.Contains(gaveUp, p) }), "%s has given up %v of %v", m.id, gaveUp, had)
		}
		joins := m.calls(kmsg.JoinGroup, began)
		g.want(len(joins) <= 3, "%s has joined %d times", m.id, len(joins))
		for _, join := range joins {
			g.want(join.answered.Sub(join.sent) < 4500*time.Millisecond, "%s has waited for the others: %v", m.id, join)
		}
	}
	a.leave()
	g.settle(b, c)
	g.wantUndisturbed(time.Now(), b, c)
}

// A member that drops a topic leaves it to the others, and keeps its share of the rest. A sticky assignor evens that out.
func ruleDroppedTopic(g *ruleGroup, kind scriptedKind) {
	kept, dropped := g.addTopic(2), g.addTopic(2)
	a, b := g.pair(kind)
	a.subscribe(kept)
	share := 1
	if kind.assignor == "cooperative-sticky" {
		share = 2
	}
	g.await("the other member gets the topic", func() bool {
		return len(a.holds()) == share && slices.Contains(b.holds(), dropped+"/0") && slices.Contains(b.holds(), dropped+"/1")
	})
	g.awaitHolders(2, a, b)
	g.wantEntries(a.node(), 1)
}

// A join waits for a member that is about to give partitions up, but only for 5 s.
func ruleHoldsAJoin(g *ruleGroup, kind scriptedKind) {
	g.addTopic(4)
	a := g.join(kind)
	g.settle(a)
	b := g.prepare(kind)
	c := g.prepare(kind)

	a.do("stall")
	began := time.Now()
	b.subscribe(g.topics...)
	a.awaitAnswer(kmsg.Heartbeat, began, 27)
	a.do("resume")
	first := b.awaitAnswer(kmsg.SyncGroup, began, 0)
	g.want(len(first.assignment()) == 2, "the first assignment is %v", first)
	b.leave()
	g.settle(a)

	a.do("stall")
	c.subscribe(g.topics...)
	join := c.awaitAnswer(kmsg.JoinGroup, began, 0)
	held := join.answered.Sub(join.sent)
	g.want(4*time.Second < held && held < 8*time.Second, "got %v", join)
	first = c.awaitAnswer(kmsg.SyncGroup, began, 0)
	g.want(len(first.assignment()) == 0, "the first assignment is %v", first)
	a.do("resume")
	g.awaitShared(a, c)
}

// Stops and crashes of each node cause no rebalance, although two members are in a long batch all the while.
func ruleRestarts(g *ruleGroup, _ scriptedKind) {
	g.mayFail = true // librdkafka reports failed connections
	g.addTopic(8)
	var members []*scriptedMember
	for _, kind := range scriptedAll {
		members = append(members, g.join(kind))
	}
	g.settle(members...)
	members[0].do("stall")
	members[3].do("stall")
	began := time.Now()
	for _, stop := range []func(*harness.Node){func(n *harness.Node) { n.Stop() }, (*harness.Node).Kill} {
		for _, n := range g.Nodes {
			stop(n)
			g.wantUndisturbed(began, members...)
			n.Restart()
			for _, p := range g.partitions() {
				harness.Must(g.t, g.AwaitFollowed(strings.Replace(p, "/", "-", 1)))
			}
		}
	}
	members[0].do("resume")
	members[3].do("resume")
	g.awaitShared(members...)
	g.wantUndisturbed(began, members...)

	// The group can still rebalance.
	members[0].leave()
	g.awaitShared(members[1:]...)
}

// The node that took the join hangs, and it leads the metadata too. It must not remove the member when it wakes up,
// although it has seen no heartbeat for a session.
func ruleFrozenNode(g *ruleGroup, kind scriptedKind) {
	g.mayFail = true
	g.addTopic(2)
	a := g.prepare(kind, "session.timeout.ms=10000")
	leader := g.MetaLeader()
	g.route(a.id, leader)
	a.subscribe(g.topics...)
	g.settle(a)
	began := time.Now()
	g.route(a.id, g.Others(leader)[0])
	a.awaitAnswer(kmsg.Heartbeat, began.Add(time.Second), 0)
	leader.Pause()
	a.awaitAnswer(kmsg.Heartbeat, time.Now().Add(12*time.Second), 0)
	leader.Continue()
	g.awaitShared(a)
	a.awaitAnswer(kmsg.Heartbeat, time.Now().Add(3*time.Second), 0)
	g.wantUndisturbed(began, a)
}

// A frozen member loses its partitions after its session, and learns that by 25.
func ruleSessionTimeout(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true
	g.mayFail = true
	g.addTopic(4)
	a, b := g.pair(kind, "session.timeout.ms=6000")
	a.signal(syscall.SIGSTOP)
	a.note("gone")
	frozen := time.Now()
	took := g.awaitShared(b)
	g.want(5*time.Second < took && took < 15*time.Second, "the partitions have moved after %v", took)
	a.signal(syscall.SIGCONT)
	g.await("the member reports its loss", func() bool { return len(a.events("lost")) > 0 })
	g.want(!kind.java || a.wasTold(25, frozen), "it was not told 25") // librdkafka ends the session itself
	g.settle(a, b)
}

// A member that sends heartbeats, but never joins again, loses its partitions after its rebalance timeout. Both clients
// leave by themselves if their application hangs, so the proxy hides the rebalance from this one.
func ruleRebalanceTimeout(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true
	g.mayFail = true
	g.addTopic(4)
	a := g.join(kind, "max.poll.interval.ms=10000", "session.timeout.ms=8000", "auto.commit.interval.ms=600000")
	g.settle(a)
	b := g.prepare(kind)
	g.locked(func() { g.deaf[a.id] = true })
	a.note("gone")
	began := time.Now()
	b.subscribe(g.topics...)
	told := a.awaitAnswer(kmsg.Heartbeat, began, 27)
	took := a.awaitAnswer(kmsg.Heartbeat, began, 25).answered.Sub(told.answered)
	g.want(9*time.Second < took && took < 20*time.Second, "the member was removed after %v", took)
	g.awaitShared(b)
	g.locked(func() { g.deaf[a.id] = false })
	g.await("the member reports its loss", func() bool { return len(a.events("lost")) > 0 })
	g.settle(a, b)
}

// An operator takes a partition from a member that does not give it up. The member then loses all of its partitions.
func ruleRevokedPartition(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true
	g.mayFail = true
	topic := g.addTopic(2)
	a := g.join(kind)
	g.settle(a)
	a.do("stall")
	began := time.Now()
	b := g.join(kind)
	a.awaitAnswer(kmsg.Heartbeat, began, 27)
	a.note("gone")
	for _, partition := range []string{"-0", "-1"} { // the members' ids decide which of them is due to move
		g.run("consumer", "activate", topic+partition, g.name)
	}
	g.awaitShared(b)
	resumed := time.Now()
	a.do("resume")
	g.await("the member gets a new id", func() bool { return len(a.calls(kmsg.JoinGroup, resumed, 79)) > 0 })
	g.want(a.wasTold(25, began) || len(a.calls(kmsg.JoinGroup, began, 25)) > 0, "it was not told 25")
	g.settle(a, b)
}

// A deleted topic costs a member only that topic. If it is replaced, the member reads the new one from its start.
func ruleDeletedTopic(g *ruleGroup, kind scriptedKind) {
	g.mayFail = true
	g.addTopic(2)
	deleted := g.addTopic(2)
	refresh := map[bool]string{true: "metadata.max.age.ms=2000", false: "topic.metadata.refresh.interval.ms=2000"}[kind.java]
	a := g.join(kind, refresh)
	g.settle(a)
	began := time.Now()
	g.forget(deleted)
	g.run("super", "delete", deleted, "--yes")
	g.settle(a)
	g.want(!a.wasTold(25, began), "the member was removed")
	for _, e := range a.events("lost") { // librdkafka calls a topic lost when its own metadata lacks it
		g.want(!slices.ContainsFunc(e.args, func(p string) bool { return !strings.HasPrefix(p, deleted+"/") }), "the member has lost %v", e.args)
	}

	g.mayRepeat = true
	g.mu.Lock()
	g.log = slices.DeleteFunc(g.log, func(e scriptedEvent) bool { return e.verb == "record" && strings.HasPrefix(e.args[0], deleted) })
	delete(g.ends, deleted+"/0")
	delete(g.ends, deleted+"/1")
	g.mu.Unlock()
	g.topics = g.topics[:1]
	g.producer.Close()
	g.producer = g.newClient()
	g.stopProducing(g.partitions()...)
	g.produce(g.topics[0], 0)
	g.produce(g.topics[0], 1)
	g.addTopic(2)
	g.awaitShared(a)
}

// A member that dies with its node is removed by the other nodes.
func ruleLostWithItsNode(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true
	g.mayFail = true
	g.addTopic(4)
	a := g.join(kind, "session.timeout.ms=6000")
	b := g.join(kind)
	g.settle(a, b)
	node := a.node()
	a.kill()
	node.Kill()
	took := g.awaitShared(b)
	g.want(took > 5*time.Second, "the partitions have moved after %v", took)
	g.wantEntries(g.anyNode(), 1)
}

// A static member's next process takes its place at once, and disturbs no other. One that still runs is fenced.
func ruleStaticMembers(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true
	g.mayFail = true
	g.addTopic(4)
	first := g.join(kind, "group.instance.id=a")
	other := g.join(kind, "group.instance.id=b")
	g.settle(first, other)
	share := first.holds()
	began := time.Now()
	first.kill()
	second := g.join(kind, "group.instance.id=a")
	g.awaitShared(second, other)
	g.want(slices.Equal(second.holds(), share), "the restarted member holds %v, want %v", second.holds(), share)

	third := g.prepare(kind, "group.instance.id=a")
	second.note("gone")
	third.subscribe(g.topics...)
	second.awaitError("FencedInstanceIdException", "fenced")
	g.want(second.wasTold(82, began), "it was not told 82")
	g.settle(third, other)
	g.want(slices.Equal(third.holds(), share), "the last process holds %v, want %v", third.holds(), share)
	g.wantUndisturbed(began, other)
}

// Members with all the assignors of both clients work in one group, which Kafka would refuse.
func ruleAcceptedAssignors(g *ruleGroup, _ scriptedKind) {
	g.addTopic(7)
	var members []*scriptedMember
	for _, kind := range append(slices.Clone(scriptedAll),
		scriptedJavaEager.with("roundrobin"), scriptedJavaEager.with("sticky"), scriptedLibrdkafkaEager.with("roundrobin")) {
		members = append(members, g.join(kind))
	}
	g.settle(members...)
}

// An application's own assignor can't run beside a member that lacks it. The test has its own nodes for their logs.
func ruleRefusedAssignor(g *ruleGroup, kind scriptedKind) {
	g.mayFail = true
	g.addTopic(2)
	usual := g.join(kind.with("range"))
	g.awaitShared(usual)
	a := g.join(kind)
	node := g.Named(a.awaitAnswer(kmsg.JoinGroup, time.Time{}, 23).node)
	a.awaitError("InconsistentGroupProtocolException")
	g.await("the log names the assignor", func() bool { return strings.Contains(node.Log(), "assignor") })
	g.awaitShared(usual)
}

// A join that changes nothing still has a new generation, which finish checks. The other member is not disturbed.
func ruleNewGeneration(g *ruleGroup, kind scriptedKind) {
	g.addTopic(4)
	a, b := g.pair(kind)
	began := time.Now()
	for range 3 {
		asked := time.Now()
		a.do("rejoin")
		a.awaitAnswer(kmsg.SyncGroup, asked, 0)
		g.awaitShared(a, b)
	}
	g.wantUndisturbed(began, b)
}

// Many applications commit every partition that they ever held. That must neither fail nor move the holder's offset.
func ruleCommitOfAnothersPartition(g *ruleGroup, kind scriptedKind) {
	topic := g.addTopic(2)
	a, b := g.pair(kind, "auto.commit.interval.ms=600000")
	began := time.Now()
	a.do("commit", topic, strings.TrimPrefix(b.holds()[0], topic+"/"), "1000000")
	a.awaitAnswer(kmsg.OffsetCommit, began, 0)
	g.wantUndisturbed(began, a, b)
	stored := g.anyNode().Run(g.t, "tracking", "list", strings.Replace(b.holds()[0], "/", "-", 1), "-o", "json").Want(0)
	g.want(!strings.Contains(stored, ": 999999"), "K3: the commit was stored: %s", stored)
}

// While one partition has no quorum, the others go on: for a running member, through a rebalance, and for a new member
// at latest. That one gets the partition once it is back, and skips nothing.
func ruleLeaderlessPartition(g *ruleGroup, kind scriptedKind) {
	g.mayRepeat = true // the last commits of that partition fail
	g.mayFail = true
	sound := g.addTopic(2)
	frail := g.name + "frail"
	g.topics = append(g.topics, frail)
	g.run("super", "create", frail, "--partitions", "1", "--replicas", "1")
	g.produce(frail, 0)
	a := g.join(kind)
	g.settle(a)
	a.awaitAnswer(kmsg.OffsetCommit, time.Now(), 0)
	b := g.prepare(kind, "auto.offset.reset=latest")
	doomed := g.Leader(frail + "-0")
	doomed.Kill()
	readsSound := func(m *scriptedMember, count int) {
		g.t.Helper()
		since := time.Now()
		g.await(fmt.Sprint(m.id, " reads ", count, " of the other partitions"), func() bool {
			return len(m.idle(since, []string{sound + "/0", sound + "/1"})) <= 2-count
		})
	}
	for _, n := range g.Others(doomed) {
		g.await(n.Name+" knows of the outage", func() bool {
			return slices.Contains(rig.GetJSON[admin.Status](g.t, n, "/api/v1/status").Health.Unreached, doomed.Name)
		})
	}
	readsSound(a, 2)
	b.subscribe(g.topics...)
	readsSound(b, 1)
	readsSound(a, 1)
	g.awaitQuiet(a, b)
	a.leave()
	readsSound(b, 2)
	doomed.Restart()
	g.awaitShared(b)
}
