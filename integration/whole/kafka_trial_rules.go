package whole

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/kafkaforms"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// This file checks K7 in a healthy cluster, where each call has one right answer.

// runTrials runs all trials at the same time, because most of them wait for a timeout.
func (w *world) runTrials() {
	var parts []func()
	for name, run := range map[string]func(*trial){
		"eager": (*trial).eagerHandover, "cooperative": (*trial).cooperativeHandover, "silent": (*trial).silentMember,
		"stubborn": (*trial).stubbornMember, "replaced": (*trial).staticMember, "topics": (*trial).severalTopics,
		"refused": (*trial).refusedJoins, "described": (*trial).descriptions, "started": (*trial).rememberedStart,
		"threads": (*trial).threadsOfTwoProcesses,
	} {
		t := w.newTrial(name)
		defer t.close()
		parts = append(parts, func() { run(t) })
	}
	for name, run := range ledTrials {
		t := w.newTrial(name)
		defer t.close()
		t.rule = "K18"
		parts = append(parts, func() { run(t) })
	}
	w.conduct(parts...)
	w.tryPermissions()
	w.tryDeletion()
	w.tryFilterValues()
	w.tryStaleNode()
}

// challenge lets a second member join beside one that has all partitions, and returns once the first has been told.
// The result waits for the second one's answer.
func (t *trial) challenge(first, second *scriptedMember) (answered func()) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		t.expect("the join of a second member", second.join(), nil)
	}()
	time.Sleep(2 * spreadTime)
	t.expect("the heartbeat of a member that must give a partition up", first.heartbeat(), kerr.RebalanceInProgress)
	return func() { <-done }
}

func (t *trial) eagerHandover() {
	first := t.newMember(rangeAssignor, kafkaTopic)
	second := t.newMember(rangeAssignor, kafkaTopic)
	t.share(first)
	outdated := *first
	answered := t.challenge(first, second)
	for _, p := range first.held {
		t.expect("the commit of a member that is stopping", first.commit(p.at(1)), nil)
	}
	t.expect("the join that gives all partitions up", first.join(), nil)
	if answered(); len(second.held) == 0 {
		t.fail("a join is answered without the partitions that their member gives up a moment later")
	}
	t.share(first, second)
	t.expect("a heartbeat of an earlier generation", outdated.heartbeat(), kerr.IllegalGeneration)
	moved := second.held[0].at(1)
	t.expectOffset("after a handover", moved)
	t.expectIgnored("a partition's former member", first, moved, nil)
	t.expectIgnored("a client that is no member", t.admin, moved, kerr.UnknownMemberID)
	second.via = rand.IntN(len(t.nodes))
	second.leave()
	if left := t.entries(t.nodes[second.via]); len(left) != len(t.app.partitionsOf(kafkaTopic)) {
		t.fail("LeaveGroup is answered while the catalog has the entries %v", left)
	}
	time.Sleep(spreadTime)
	second.via = anyNode
	t.expectIgnored("a member that has left", second, moved, kerr.UnknownMemberID)
	t.expect("the heartbeat of a member that has left", second.heartbeat(), kerr.UnknownMemberID)
	t.share(first)
	first.leave()
}

func (t *trial) cooperativeHandover() {
	first := t.newMember(cooperativeAssignor, kafkaTopic)
	second := t.newMember(cooperativeAssignor, kafkaTopic)
	t.share(first)
	all := first.held
	answered := t.challenge(first, second)
	began := time.Now()
	t.expect("the join of a member that keeps its partitions", first.join(), nil)
	if time.Since(began) > timerSlack || len(first.held) == len(all) || len(first.held) == 0 {
		t.fail("a member that must give up some of %v gets %v after %v", all, first.held, time.Since(began))
	}
	if answered(); len(second.held) > 0 {
		t.fail("a member gets %v before the previous one has joined without them", second.held)
	}
	t.expect("the join that gives a partition up", first.join(), nil)
	t.share(first, second)
	t.claim(first, second.held[0])
	second.leave()
	t.claim(first, second.held[0])
	t.share(first)
	first.leave()
}

// claim lets a member list a partition that it has lost. If it got that one, it would go on from its old position.
func (t *trial) claim(m *scriptedMember, p topicPartition) {
	m.held = append(m.held, p)
	t.expect("a join that claims a lost partition", m.join(), nil)
	if m.holds(p) {
		t.fail("a member gets %v by claiming it", p)
	}
}

// silentMember also shows that heartbeats through other nodes keep a member alive.
func (t *trial) silentMember() {
	live := t.newMember(rangeAssignor, kafkaTopic)
	silent := t.newMember(rangeAssignor, kafkaTopic)
	live.session = shortSession
	silent.session = shortSession
	t.share(live, silent)
	stored := silent.held[0].at(1)
	t.expect("a commit", silent.commit(stored), nil)
	for heard := time.Now(); live.heartbeat() == nil; time.Sleep(spreadTime) {
		if time.Since(heard) > shortSession+timerSlack {
			t.fail("a silent member stays for longer than its session of %v", shortSession)
		}
		if time.Since(heard) < shortSession-time.Second {
			t.expectMembers("within the members' sessions", 2, kafkaTopic)
		}
	}
	t.share(live)
	t.expectIgnored("a member whose session has ended", silent, stored, kerr.UnknownMemberID)
	t.expect("the heartbeat of a member whose session has ended", silent.heartbeat(), kerr.UnknownMemberID)
	live.leave()
}

// stubbornMember sends heartbeats, but never joins again.
func (t *trial) stubbornMember() {
	stubborn := t.newMember(rangeAssignor, kafkaTopic)
	next := t.newMember(rangeAssignor, kafkaTopic)
	stubborn.session = shortSession
	stubborn.rebalance = shortSession + timerSlack
	t.share(stubborn)
	began := time.Now()
	answered := t.challenge(stubborn, next)
	err := stubborn.heartbeat()
	for ; errors.Is(err, kerr.RebalanceInProgress) && time.Since(began) < stubborn.rebalance+timerSlack; err = stubborn.heartbeat() {
		time.Sleep(2 * spreadTime)
	}
	t.expect("a heartbeat after the rebalance timeout", err, kerr.UnknownMemberID)
	if time.Since(began) < stubborn.rebalance {
		t.fail("a member is removed after %v of its rebalance timeout of %v", time.Since(began), stubborn.rebalance)
	}
	answered()
	t.share(next)
	next.leave()
}

func (t *trial) staticMember() {
	other := t.newMember(rangeAssignor, kafkaTopic)
	earlier := t.newMember(rangeAssignor, kafkaTopic)
	later := t.newMember(rangeAssignor, kafkaTopic)
	earlier.static = new("instance")
	later.static = earlier.static
	t.share(other, earlier)
	stored := earlier.held[0].at(1)
	t.expect("a commit", earlier.commit(stored), nil)
	t.expect("the join of a static member's new process", later.join(), nil)
	if !slices.Equal(later.held, earlier.held) {
		t.fail("a static member's new process gets %v in place of %v", later.held, earlier.held)
	}
	time.Sleep(spreadTime)
	t.expect("a heartbeat beside a static member's restart", other.heartbeat(), nil)
	t.expectIgnored("a static member's earlier process", earlier, stored, kerr.FencedInstanceID)
	t.expect("the heartbeat of a static member's earlier process", earlier.heartbeat(), kerr.FencedInstanceID)
	t.expect("the join of a static member's earlier process", earlier.join(), kerr.FencedInstanceID)
	earlier.leave()
	time.Sleep(spreadTime)
	t.expect("the heartbeat of a static member's new process", later.heartbeat(), nil)
	t.removeStatic(*later.static)
	t.share(other)
	other.leave()
}

// removeStatic acts as an administrator's tool, which knows no member's id.
func (t *trial) removeStatic(name string) {
	t.admin.static = &name
	t.admin.leave()
	t.admin.static = nil
}

// severalTopics changes the subscription of two members, and then their assignor.
func (t *trial) severalTopics() {
	members := []*scriptedMember{t.newMember(roundRobinAssignor), t.newMember(roundRobinAssignor)}
	subscribe := func(assignor string, topics ...string) {
		var joins []func()
		for _, m := range members {
			m.assignor = assignor
			m.topics = topics
			joins = append(joins, func() { t.expect("a join with other topics", m.join(), nil) })
		}
		together(joins...)
		t.share(members...)
		t.expectMembers("after a change of topics", len(members), topics...)
	}
	subscribe(roundRobinAssignor, plainTopic, kafkaTopic)
	subscribe(roundRobinAssignor, plainTopic, narrowTopic, kafkaTopic)
	subscribe(rangeAssignor, narrowTopic, kafkaTopic)
	for _, m := range members {
		m.leave()
	}
}

// threadsOfTwoProcesses starts two processes in turn that name their consumers as Spring does. Both must get work.
func (t *trial) threadsOfTwoProcesses() {
	const threads = 5
	var members []*scriptedMember
	for range 2 {
		for thread := range threads {
			members = append(members, t.newMemberOn(t.open(kgo.ClientID(fmt.Sprint("consumer-", thread))), rangeAssignor, kafkaTopic))
		}
		t.share(members...)
	}
	var held [2]int
	for i, m := range members {
		held[i/threads] += len(m.held)
	}
	if max(held[0], held[1])-min(held[0], held[1]) > 1 {
		t.fail("two processes with %d consumers each hold %v partitions", threads, held)
	}
	for _, m := range members {
		m.leave()
	}
}

// rememberedStart lets a Kafka member follow a Java stream consumer that began at "next", and has handled no message.
func (t *trial) rememberedStart() {
	start := topicPartition{topic: plainTopic}.at(7)
	t.storeAtLeader(tracking.StartName(t.group), tracking.Before(chunk.Offset(start.offset)))
	t.expectOffset("with only a remembered start", start)
	t.storeAtLeader(t.group, 0)
	t.expectOffset("after Java's automatic 0", start)
	m := t.newMember(rangeAssignor, plainTopic)
	t.share(m)
	for _, offset := range []int64{1, 9, 1} { // a commit of 1 stores a 0 too
		t.expect("a commit", m.commit(start.partition.at(offset)), nil)
		t.expectOffset("after a commit", start.partition.at(offset))
	}
	m.leave()
}

// storeAtLeader stores an offset in plainTopic.
func (t *trial) storeAtLeader(name string, offset chunk.Offset) {
	for stored := false; !stored; time.Sleep(spreadTime) {
		for _, n := range t.nodes {
			parts := n.AdminParts()
			stream, _ := parts.Cluster.View().Stream(t.app.vhost, plainTopic)
			if replica, ok := parts.Replicas.Running.Replica(stream.Incarnation); ok && stream.Leader.Node == parts.Cluster.Node() {
				stored = replica.StoreOffset(name, offset) == nil
			}
		}
	}
}

func (t *trial) refusedJoins() {
	t.expect("a join with a nameless assignor", t.newMember("", kafkaTopic).join(), kerr.InconsistentGroupProtocol)
	hasty := t.newMember(rangeAssignor, kafkaTopic)
	hasty.session = shortSession - time.Second
	t.expect("a join with too short a session", hasty.join(), kerr.InvalidSessionTimeout)
	t.expect("a new member's first join", t.newMember(rangeAssignor, kafkaTopic).joinOnce(), kerr.MemberIDRequired)
	time.Sleep(spreadTime)
	t.expectMembers("after joins that were refused or abandoned", 0)
}

// descriptions asks each node about a running group, and then about a stopped one.
func (t *trial) descriptions() {
	members := []*scriptedMember{t.newMember(rangeAssignor, kafkaTopic), t.newMember(rangeAssignor, kafkaTopic)}
	t.share(members...)
	coordinators := map[int32]bool{}
	for _, node := range t.admin.client.SeedBrokers() {
		coordinators[ask[*kmsg.FindCoordinatorResponse](t, kafkaforms.Broker{Requestor: node}, &kmsg.FindCoordinatorRequest{CoordinatorKey: t.group}).NodeID] = true
	}
	if len(coordinators) != 1 {
		t.fail("the nodes name the coordinators %v", coordinators)
	}
	t.expectDescription(len(members), len(t.app.partitionsOf(kafkaTopic)))
	t.expect("a commit", members[0].commit(members[0].held[0].at(1)), nil)
	for _, m := range members {
		m.leave()
	}
	time.Sleep(spreadTime)
	t.expectDescription(0, 0)
}

// ask sends a request that a healthy cluster answers at the first attempt.
func ask[Response kmsg.Response](t *trial, node kmsg.Requestor, q kmsg.Request) Response {
	a, err := node.Request(context.Background(), q)
	t.expect(kmsg.NameForKey(q.Key()), err, nil)
	return a.(Response)
}

func (t *trial) expectDescription(members, partitions int) {
	described := ask[*kmsg.DescribeGroupsResponse](t, t.admin.node(), &kmsg.DescribeGroupsRequest{Groups: []string{t.group}}).Groups[0]
	assigned := 0
	for _, m := range described.Members {
		var assignment kmsg.ConsumerMemberAssignment
		t.expect("a described assignment", assignment.ReadFrom(m.MemberAssignment), nil)
		for _, topic := range assignment.Topics {
			assigned += len(topic.Partitions)
		}
	}
	if len(described.Members) != members || assigned != partitions {
		t.fail("DescribeGroups shows %d members with %d partitions, not %d with %d", len(described.Members), assigned, members, partitions)
	}
	for _, node := range t.admin.client.SeedBrokers() { // a tool joins the lists of all brokers
		listed := ask[*kmsg.ListGroupsResponse](t, node, &kmsg.ListGroupsRequest{})
		if slices.ContainsFunc(listed.Groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == t.group }) {
			return
		}
	}
	t.fail("ListGroups leaves out the group while it has %d members", members)
}
