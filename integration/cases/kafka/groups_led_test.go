//go:build cases

package kafka

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

func TestLedGroups_rebalanceAsOnKafka(t *testing.T) {
	n, c := start(t)
	a := c.worker()
	b := dial(t, n).worker()
	a.protocols = []string{"sessioned", "compatible"}
	b.protocols = []string{"compatible"}
	b.data = "other"
	a.join()
	same(t, "alone", fmt.Sprint(a.leads(), *a.joined.ProtocolType, *a.joined.Protocol), fmt.Sprint(true, "connect", "sessioned"))
	a.sync()
	first := a.generation

	joinAll(a, b)
	same(t, "the generations", fmt.Sprint(a.generation, b.generation), fmt.Sprint(first+1, first+1))
	same(t, "the common protocol", *b.joined.Protocol, "compatible")
	same(t, "the follower's leader", b.joined.LeaderID, a.id)
	same(t, "the follower's list", len(b.joined.Members), 0)
	listed := a.joined.Members[1]
	same(t, "the leader's list", listed.MemberID+" "+string(listed.ProtocolMetadata), b.id+" other")
	a.want(0, a.heartbeat())
	wrong := a.syncRequest()
	wrong.Protocol = new("sessioned")
	a.want(23, wrong)
	wrong.Generation = first
	a.want(22, wrong)
	b.send(b.syncRequest()) // and waits
	same(t, "the assignments", a.sync()+" "+b.endSync(), "orders/0 orders/1")

	b.join()
	same(t, "after a follower's unchanged join", b.generation, first+1)
	a.want(0, a.heartbeat())
	stranger := dial(t, n).worker()
	stranger.want(23, stranger.joinRequest())
	stranger.want(23, joinGroup(a.group, "", "range", "orders"))

	a.leave()
	b.want(27, b.heartbeat())
	b.want(27, b.syncRequest())
	b.join()
	same(t, "the follower leads", b.leads(), true)
	a.want(25, a.heartbeat())
	b.leave()
	stranger.join()
	same(t, "a later life's generation is higher", stranger.generation > b.generation, true)
}

func TestLedGroups_fenceCommitsByGeneration(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	a := dial(t, n).custom("mine")
	b := dial(t, n).custom("mine")
	a.join()
	a.want(27, a.commit("orders", 0, 1))
	a.sync()
	a.want(0, a.commit("orders", 0, 1))
	c.want(25, commit("app", "orders", 9))

	b.beginJoin()
	a.await(27, a.heartbeat())
	a.want(0, a.commit("orders", 0, 2)) // its last work
	old := a.commit("orders", 0, 9)
	other := dial(t, n).custom("mine")
	other.id = b.id
	other.generation = a.generation - 1
	other.want(22, other.commit("orders", 0, 9)) // the newcomer, while it waits
	a.join()
	b.endJoin()
	a.want(22, old)
	b.want(27, b.commit("orders", 0, 9))
	a.sync()
	c.wantPosition("app", "orders", 2)
	a.want(0, a.commit("orders", 1, 3)) // as a cooperative member does for a partition that it has just lost
	same(t, "the offsets", c.allPositions("app"), "orders/0=2 orders/1=3")

	c.want(0, deleteTopic("orders"))
	c.create("orders", 2)
	a.want(25, a.commit("orders", 0, 20))
	b.want(25, b.heartbeat())
	same(t, "the new topic's offsets", c.allPositions("app"), "")
}

func TestLedGroups_takeOverDuringARollingDeploy(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	old := dial(t, n).member("app", "range", "orders")
	old.wantJoin("orders/0 orders/1")
	only := dial(t, n).custom("mine")
	only.want(23, only.joinRequest())
	awaitLog(t, n, `don't offer the assignor \"mine\"`)

	a := dial(t, n).custom("mine range")
	a.beginJoin()
	old.await(27, old.heartbeat())
	old.beginJoin()
	old.endJoin()
	a.endJoin()
	same(t, "until the handover", fmt.Sprint(a.leads(), *a.joined.Protocol), fmt.Sprint(false, "range"))
	same(t, "its partitions", len(strings.Fields(a.member.sync())), 1)
	a.want(0, a.heartbeat())
	held := a.owned[0].Partitions[0]

	old.leave()
	only.beginJoin()
	rig.Eventually(t, "the handover", func() bool { return len(c.described("app").Members) == 2 })
	a.want(27, a.heartbeat())
	a.want(0, a.commit("orders", held, 5))
	same(t, "its last commit", c.allPositions("app"), fmt.Sprintf("orders/%d=5", held))
	a.join()
	only.endJoin()
	same(t, "after it", fmt.Sprint(a.leads(), *a.joined.Protocol), fmt.Sprint(true, "mine"))

	only.leave()
	a.join()
	a.sync()
	back := dial(t, n).custom("range")
	joinAll(a, back)
	a.leave()
	back.join()
	same(t, "after a rollback", fmt.Sprint(back.leads(), *back.joined.Protocol), fmt.Sprint(true, "range"))
}

func TestLedGroups_askForTheHandoverOnceTheLastObstacleHasLeft(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	old := dial(t, n).member("app", "range", "elsewhere")
	old.wantJoin("")
	a := c.custom("mine range")
	a.join()
	a.want(0, a.heartbeat())
	old.leave() // which moves no partition
	a.want(27, a.heartbeat())
	a.join()
	same(t, "it leads", a.leads(), true)
}

// The absent member's session outlasts the test.
func TestLedGroups_handoverEndsAtTheRebalanceTimeout(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	absent := c.custom("range mine")
	newcomer := dial(t, n).custom("mine range")
	for _, m := range []*ledMember{absent, newcomer} {
		m.rebalanceMS = 1_000
		m.join()
	}
	same(t, "the newcomer leads alone", len(newcomer.joined.Members), 1)
}

func TestLedGroups_staticMembers(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	static := func(instance string) *ledMember {
		m := dial(t, n).custom("mine")
		m.instanceID = &instance
		return m
	}
	a := static("pod-a")
	b := static("pod@b")
	ledPair(a, b)
	same(t, "the id begins with the instance id", strings.HasPrefix(b.id, "pod@b-"), true)
	same(t, "the leader's list has it", *a.joined.Members[1].InstanceID, "pod@b")

	restarted := static("pod@b")
	restarted.data = "another process"
	restarted.join()
	same(t, "a follower's restart", fmt.Sprint(restarted.generation, restarted.sync()), fmt.Sprint(a.generation, "orders/1"))
	a.want(0, a.heartbeat())
	b.want(82, b.heartbeat())
	b.want(82, b.commit("orders", 1, 1))

	leader := static("pod-a")
	joinAll(restarted, leader)
	same(t, "a leader's restart", fmt.Sprint(leader.generation, leader.leads()), fmt.Sprint(a.generation+1, true))
}

func TestLedGroups_keepAStaticMemberThatIsAway(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	static := func(instance string) *ledMember {
		m := dial(t, n).custom("mine")
		m.instanceID = &instance
		m.rebalanceMS = 1000
		return m
	}
	away := static("pod-a")
	b := static("pod-b")
	ledPair(away, b)
	b.data = "changed"
	b.join()
	same(t, "the other leads both", fmt.Sprint(b.leads(), len(b.joined.Members)), "true 2")
	same(t, "its own assignment", b.sync(), "orders/1")
	away.want(22, away.commit("orders", 0, 1))

	restarted := static("pod-a")
	restarted.join()
	same(t, "it returns without a rebalance", fmt.Sprint(restarted.generation, restarted.sync()), fmt.Sprint(b.generation, "orders/0"))
	b.want(0, b.heartbeat())
}

func TestLedGroups_ofAnotherTypeKeepToolsFromTheirOffsets(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	w := dial(t, n).worker()
	c.want(0, commit(w.group, "orders", 0))
	w.join()
	w.sync()
	deletion := &kmsg.OffsetDeleteRequest{Group: w.group, Topics: []kmsg.OffsetDeleteRequestTopic{{Topic: "orders", Partitions: make([]kmsg.OffsetDeleteRequestTopicPartition, 1)}}}
	c.want(25, commit(w.group, "orders", 1))
	c.want(68, deletion)
	c.wantPosition(w.group, "orders", 0)
	w.want(0, &kmsg.LeaveGroupRequest{Group: w.group, MemberID: w.id})
	c.want(0, deletion)
}

// The waiting members' sessions are shorter than their wait, so their node must renew them.
func TestLedGroups_removeWhomARebalanceAwaitsTooLong(t *testing.T) {
	n, _ := start(t)
	together(t, 2, func(t *testing.T, i int) {
		a := dial(t, n).worker()
		b := dial(t, n).worker()
		a.group = fmt.Sprint("group-", i)
		b.group = a.group
		a.rebalanceMS = 8_000
		b.rebalanceMS = 8_000
		b.sessionMS = 6_000
		a.join()
		if i == 0 { // a does not join
			b.join()
		} else { // a does not assign
			joinAll(a, b)
			b.want(27, b.syncRequest())
			b.join()
		}
		same(t, "the other leads", b.leads(), true)
		a.want(25, a.heartbeat())
	})
	awaitLog(t, n, "has timed out", "timeout=rebalance")
}

func TestLedGroups_boundTheirBytes(t *testing.T) {
	n, c := start(t)
	a := c.worker()
	a.join()
	sized := func(bytes int) *kmsg.SyncGroupRequest {
		q := a.syncRequest()
		q.GroupAssignment[0].MemberAssignment = make([]byte, bytes)
		return q
	}
	a.want(81, sized(2<<20))
	awaitLog(t, n, "SyncGroup request has more than")
	const fits = 2<<20 - 1<<10
	same(t, "the largest assignment", len(a.want(0, sized(fits)).(*kmsg.SyncGroupResponse).MemberAssignment), fits)

	large := func() *ledMember {
		m := dial(t, n).worker()
		m.data = strings.Repeat("x", 250<<10)
		return m
	}
	for i := range 8 {
		large().beginJoin()
		rig.Eventually(t, "it has joined", func() bool { return len(c.described(a.group).Members) == i+2 })
	}
	over := large()
	over.want(81, over.joinRequest())
}

// The rebalance's requests go to three nodes, and one of them dies in its middle.
func TestLedGroups_outliveAnyNode(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	a := dial(t, cluster.Nodes[0]).worker()
	b := dial(t, cluster.Nodes[1]).worker()
	a.join()
	a.sync()
	joinAll(a, b)
	b.send(b.syncRequest())
	cluster.Nodes[0].Kill()
	a.conn = dial(t, cluster.Nodes[2])
	large := a.syncRequest()
	large.GroupAssignment[0].MemberAssignment = make([]byte, 2<<20-1<<10)
	a.await(0, large)
	same(t, "the follower's assignment", b.endSync(), "orders/1")
	a.await(0, a.heartbeat())
	b.await(0, b.heartbeat())
}

// A node that wakes up must not tell a replaced leader that all is well.
func TestLedGroups_frozenNodeConfirmsNoFormerLeader(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	frozen := cluster.Nodes[0]
	a := dial(t, frozen).worker()
	a.join()
	a.sync()
	frozen.Pause()
	a.send(a.heartbeat())
	other := dial(t, cluster.Nodes[1])
	other.await(0, leaveGroup(a.group, a.id))
	frozen.Continue()
	if codeOf(a.receive(a.heartbeat())) == 0 {
		t.Error("K7: the former leader's heartbeat succeeds")
	}
}

func TestLedGroups_followASwitch(t *testing.T) {
	primary, c := startWithOrders(t)
	standby := emptySite(t)
	c.create("configs", 1, "cleanup.policy=compact")
	worker := dial(t, primary.Node).worker()
	consumer := dial(t, primary.Node).custom("mine")
	addUser(t, primary.Node, "local")
	permit(t, primary.Node, "/", "local", mayLead)
	local := login(t, primary.Node, "local").worker()
	local.group = "local"
	for _, m := range []*ledMember{worker, consumer, local} {
		m.join()
		m.sync()
	}
	follow(standby, primary)
	standby.Await("configs-0", mirror.CaughtUp, 0)
	standby.Await("orders-0", mirror.CaughtUp, 4)
	standby.Run("mirror switch dr")

	for _, m := range []*ledMember{worker, consumer} {
		m.want(25, m.heartbeat())
		m.wantClosed()
		m.conn = dial(t, primary.Node)
		m.id = ""
		m.want(16, m.joinRequest())
		m.wantClosed()
		m.conn = dial(t, standby.Node)
		m.join()
	}
	local.want(0, local.heartbeat()) // its user writes no compact topic

	// An admin client must follow too, or it would create topics here, and rebuild tables only up to this site's end.
	for code, q := range map[int16]kmsg.Request{41: createTopic("new", 1), 6: listOffsets("configs", -1)} {
		tool := dial(t, primary.Node)
		tool.want(code, q)
		tool.wantClosed()
	}
	tool := dial(t, primary.Node)
	tool.want(3, autoCreate("new"))
	tool.wantClosed()
	tool = dial(t, primary.Node)
	same(t, "the end of another topic", tool.offset("orders", -1), 4)
	same(t, "the start of a compact one", tool.offset("configs", -2), 0)
	permit(t, primary.Node, "/", "local", admin.Patterns{Configure: "^new", Write: `^(new|amq\.group\.)`, Read: ".*"})
	same(t, "the end for a user that only reads, on a new connection", login(t, primary.Node, "local").offset("configs", -1), 0)
	login(t, primary.Node, "local").want(41, createTopic("new", 1)) // the switch has moved the whole virtual host
	rig.Retry(t, hangs, func() error {
		c.send(metadata("orders"))
		if _, err := c.read(hangs); err == nil {
			return errors.New("K8: the former primary keeps an admin client")
		}
		return nil
	})
	local.want(0, metadata("orders"))
	local.want(0, local.heartbeat())
	local.await(6, listOffsets("orders", -1)) // it may be the source of a table
	local.wantClosed()
}
