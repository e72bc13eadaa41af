//go:build cases

package kafka

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// patient is a session timeout that outlasts a test on a slow machine.
const patient = "--kafka-session-timeout=10m"

// Each part has a group and topics of its own.
func TestConsumerProtocol(t *testing.T) {
	n, _ := start(t, patient, "--kafka-auto-create=off")
	for name, part := range map[string]func(*testing.T, *harness.Node, *conn, string){
		"handover": handsAPartitionOver, "lost": recoversFromALostAnswer, "mixed": sharesAGroupWithAClassicMember,
		"recreated": dropsVoidCommits, "static": keepsAStaticMembersPlace, "pattern": resolvesAPattern,
		"partly": dropsOnlyVoidCommits, "access": checksPermissions, "invalid": refusesInvalidHeartbeats,
	} {
		t.Run(name, func(t *testing.T) {
			c := dial(t, n)
			c.create(name, 2)
			part(t, n, c, name)
		})
	}
}

func handsAPartitionOver(t *testing.T, n *harness.Node, c *conn, x string) {
	a := c.consumer(x, x)
	b := dial(t, n).consumer(x, x)
	a.wantAssignment(a.join(), "handover/0 handover/1")
	b.wantAssignment(b.join(), "")
	first := a.epoch
	a.wantAssignment(a.owning(x, 0, 1), "handover/0")
	b.wantAssignment(b.beat(), "")
	same(t, "the epoch while nothing changes", a.epoch, first)

	stored := func(want string) {
		t.Helper()
		same(t, "the offsets", positions(c.want(0, offsetFetch(x, x, 1))), want)
	}
	a.want(0, a.commit(x, 1, 5))
	b.want(0, b.commit(x, 1, 9))
	stored("handover/1=5")
	a.wantAssignment(a.owning(x, 0), "handover/0")
	b.wantAssignment(b.beat(), "handover/1")
	b.want(0, b.commit(x, 1, 7))
	a.want(0, a.commit(x, 1, 6))
	stored("handover/1=7")

	// A commit may have any epoch of the membership. With −1, it counts as a tool's.
	for epoch, code := range map[int32]int16{first: 0, a.epoch: 0, first - 1: 25, a.epoch + 1: 25, 0: 25, -1: 25} {
		q := a.commit(x, 0, 1)
		q.Generation = epoch
		a.want(code, q)
	}
	a.want(110, a.at(first-1))
	a.want(0, a.at(-1))
	a.want(25, a.at(-1))
	b.wantAssignment(b.beat(), "handover/0 handover/1")
	b.want(0, b.at(-1))
	b.epoch = -1
	b.want(0, b.commit(x, 1, 8))
	stored("handover/1=8")
}

func recoversFromALostAnswer(t *testing.T, n *harness.Node, c *conn, x string) {
	a := c.consumer(x, x)
	b := dial(t, n).consumer(x, x)
	a.wantAssignment(a.join(), "lost/0 lost/1")
	b.wantAssignment(b.join(), "")
	delayed := a.owning(x, 0)
	a.wantAssignment(delayed, "lost/0")
	b.want(0, b.beat()) // b takes partition 1, but does not hear that
	b.want(16, b.beat())
	b.wantAssignment(b.owning(x), "lost/1")

	// a gets the partition back, and must give it up again. A copy of its first list must not do that.
	b.want(0, b.at(-1))
	a.wantAssignment(a.beat(), "lost/0 lost/1")
	b.wantAssignment(b.join(), "")
	a.want(16, delayed)
	b.wantAssignment(b.beat(), "")
}

func sharesAGroupWithAClassicMember(t *testing.T, n *harness.Node, c *conn, x string) {
	listed := func(types ...string) string {
		groups := c.want(0, &kmsg.ListGroupsRequest{Version: 5, TypesFilter: types}).(*kmsg.ListGroupsResponse).Groups
		if at := slices.IndexFunc(groups, func(g kmsg.ListGroupsResponseGroup) bool { return g.Group == x }); at >= 0 {
			return groups[at].GroupType + " " + groups[at].GroupState
		}
		return ""
	}
	old := dial(t, n).member(x, "sticky", x)
	old.wantJoin("mixed/0 mixed/1")
	same(t, "the classic group", listed(), "classic Stable")
	c.want(69, describeConsumerGroup(x))

	a := c.consumer(x, x)
	a.wantAssignment(a.join(), "")
	same(t, "the mixed group", listed("Consumer")+listed("classic"), "consumer Reconciling")
	g := c.want(0, describeConsumerGroup(x)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0]
	var members []string
	for _, m := range g.Members {
		same(t, "the client's id is shown", strings.Contains(m.MemberID, a.id), false)
		partitions := func(a kmsg.Assignment) (all []int32) {
			for _, topic := range a.TopicPartitions {
				same(t, "the topic", topic.TopicID == idOf(x) && topic.Topic == x, true)
				all = append(all, topic.Partitions...)
			}
			return all
		}
		members = append(members, fmt.Sprint(m.MemberType, m.SubscribedTopics, partitions(m.Assignment), partitions(m.TargetAssignment)))
	}
	same(t, "the description", fmt.Sprint(g.AssignorName, g.Epoch == a.epoch, members), "uniformtrue [0 [mixed] [0 1] [0] 1 [mixed] [] [1]]")

	old.want(27, old.heartbeat())
	old.wantJoin("mixed/0")
	a.wantAssignment(a.beat(), "mixed/1")
	same(t, "the members for old tools", fmt.Sprint(c.described(x).State, len(c.described(x).Members)), "Stable2")
	a.want(0, a.at(-1))
	old.want(27, old.heartbeat())
	old.wantJoin("mixed/0 mixed/1")
	same(t, "the group afterwards", listed(), "classic Stable")
}

// Java joins again in the background, while its application is busy with records of the earlier topic.
func dropsVoidCommits(t *testing.T, n *harness.Node, c *conn, x string) {
	a := dial(t, n).consumer(x, x)
	a.wantAssignment(a.join(), "recreated/0 recreated/1")
	c.want(0, deleteTopic(x))
	a.wantAssignment(a.beat(), "")
	c.create(x, 1)
	a.want(25, a.commit(x, 0, 100))
	a.want(110, a.beat())
	a.epoch = -1
	a.want(25, a.commit(x, 0, 100))
	a.wantAssignment(a.join(), "recreated/0")
	a.want(0, a.commit(x, 0, 100))
	a.want(0, offsetFetch("another", x, 0))
	a.want(0, a.commit(x, 0, 100))
	a.wantPosition(x, x, -1)
	a.want(0, a.commit(x, 0, 0))
	c.wantPosition(x, x, 0)
}

// A second removal must not make the member's position look as if it were from the new topic.
func dropsOnlyVoidCommits(t *testing.T, n *harness.Node, c *conn, x string) {
	other := x + ".again"
	c.create(other, 1)
	a := dial(t, n).consumer(x, x, other)
	const all = "partly/0 partly/1 partly.again/0"
	a.wantAssignment(a.join(), all)
	c.want(0, deleteTopic(other))
	c.create(other, 1)
	for offset := range int64(2) {
		a.want(110, a.beat())
		a.wantAssignment(a.join(), all)
		a.want(0, a.commit(x, 0, offset))
		a.want(0, a.commit(other, 0, 100))
		c.wantPosition(x, x, offset)
		c.wantPosition(x, other, -1)
		c.want(0, a.at(-1))
	}
}

func keepsAStaticMembersPlace(t *testing.T, n *harness.Node, c *conn, x string) {
	process := func() (*consumer, *kmsg.ConsumerGroupHeartbeatRequest) {
		m := dial(t, n).consumer(x, x)
		q := m.join()
		q.InstanceID = new("pod")
		return m, q
	}
	first, join := process()
	first.wantAssignment(join, "static/0 static/1")
	other := c.consumer(x, x)
	other.wantAssignment(other.join(), "")
	second, join := process()
	second.want(111, join)

	same(t, "the epoch of a pause", first.want(0, first.at(-2)).(*kmsg.ConsumerGroupHeartbeatResponse).MemberEpoch, -2)
	other.wantAssignment(other.beat(), "static/1")
	first.want(25, first.commit(x, 0, 1))
	second.wantAssignment(join, "static/0")
}

func resolvesAPattern(t *testing.T, n *harness.Node, c *conn, x string) {
	addUser(t, n, "matcher")
	mayRead := func(read string) { permit(t, n, "/", "matcher", admin.Patterns{Read: read, Write: `^amq\.group\.`}) }
	mayRead(`^pattern(-\d|\.(new|half)-0|\.(new|half))?$`)
	a := login(t, n, "matcher").consumer(x, x, "pattern.new", "pattern.half")
	join := a.join()
	join.SubscribedTopicNames = nil
	join.SubscribedTopicRegex = new("pattern(")
	a.want(128, join)
	join.SubscribedTopicRegex = new("pat.*")
	a.wantAssignment(join, "pattern/0 pattern/1")
	shownTo := func(c *conn) *string {
		return c.want(0, describeConsumerGroup(x)).(*kmsg.ConsumerGroupDescribeResponse).Groups[0].Members[0].SubscribedTopicRegex
	}
	says(t, shownTo(a.conn), "pat.*")
	same(t, "the pattern for another user", shownTo(c), nil)
	c.create("pattern.half", 2)
	c.create("pattern.new", 1)
	a.wantAssignment(a.beat(), "pattern/0 pattern/1 pattern.new/0")

	mayRead(`^pattern\.`)
	a.wantAssignment(a.beat(), "pattern.new/0")
	a.wantAssignment(a.owning("pattern.new", 0), "pattern.half/0 pattern.half/1 pattern.new/0")
	names := a.beat()
	names.SubscribedTopicRegex = new("")
	names.SubscribedTopicNames = []string{"pattern.new"}
	a.wantAssignment(names, "pattern.new/0")
}

// A node reuses what it has found out about a subscription. That must not reach another user or virtual host.
func TestConsumerProtocol_resolvesAPatternForEachUser(t *testing.T) {
	n, c := start(t, patient)
	c.create("open", 1)
	c.create("secret", 1)
	run(t, n, "vhost add shop")
	addUser(t, n, "reader")
	permit(t, n, "/", "reader", admin.Patterns{Read: "^open", Write: `^amq\.group\.`})
	permit(t, n, "shop", "reader", everything)
	shop := login(t, n, "shop:reader")
	shop.create("secret", 1)
	for i, row := range []struct {
		conn *conn
		want string
	}{{c, "open/0 secret/0"}, {login(t, n, "reader"), "open/0"}, {shop, "secret/0"}} {
		m := row.conn.consumer(fmt.Sprint("app", i), "open", "secret")
		join := m.join()
		join.SubscribedTopicNames = nil
		join.SubscribedTopicRegex = new(".*")
		m.wantAssignment(join, row.want)
	}
}

func checksPermissions(t *testing.T, n *harness.Node, c *conn, x string) {
	addUser(t, n, "reader")
	grant := func(read, write string) { permit(t, n, "/", "reader", admin.Patterns{Read: read, Write: write}) }
	run(t, n, "permission set reader --read ^access")
	a := login(t, n, "reader").consumer(x, x)
	a.want(30, a.join())
	run(t, n, "permission set reader --read ^other --groups ^access$")
	a.want(29, a.join())
	grant("^access", "")
	a.wantAssignment(a.join(), "access/0 access/1")
	wider := a.beat()
	wider.SubscribedTopicNames = []string{x, "secret"}
	a.want(29, wider)
	a.wantAssignment(a.beat(), "access/0 access/1")

	// Another user can't use the id. The member loses its topic only once that user needs it.
	thief := &consumer{conn: c, group: x, id: a.id, known: a.known, epoch: a.epoch}
	thief.want(25, thief.commit(x, 0, 1))
	grant("^other", "")
	a.wantAssignment(a.beat(), "access/0 access/1")
	thief.wantAssignment(thief.join(), "")
	a.want(29, a.beat())

	run(t, n, "permission set reader --read ^access --groups ^other$")
	a.want(30, a.beat())
	thief.wantAssignment(thief.beat(), "access/0 access/1")
}

func refusesInvalidHeartbeats(t *testing.T, n *harness.Node, c *conn, x string) {
	type request = kmsg.ConsumerGroupHeartbeatRequest
	a := c.consumer(x, x)
	for _, row := range []struct {
		code   int16
		change func(*request)
	}{
		{42, func(q *request) { q.Group = "" }},
		{42, func(q *request) { q.MemberID = "" }},
		{42, func(q *request) { q.MemberID = stranger }},
		{42, func(q *request) { q.InstanceID = new("") }},
		{42, func(q *request) { q.MemberEpoch = -3 }},
		{42, func(q *request) { q.RebalanceTimeoutMillis = -1 }},
		{42, func(q *request) { q.SubscribedTopicNames = nil }},
		{42, func(q *request) { q.Topics = a.owning(x, 0).Topics }},
		{112, func(q *request) { q.ServerAssignor = new("sticky") }},
		{110, func(q *request) { q.MemberEpoch = 1 }},
	} {
		q := a.join()
		row.change(q)
		a.want(row.code, q)
	}
	c.want(69, describeConsumerGroup(x))
	c.want(0, joinGroup(x, firstJoin, "custom", x))
	a.want(69, a.join())
}

func TestConsumerProtocol_removesSilentAndStuckMembers(t *testing.T) {
	n, c := start(t, "--kafka-session-timeout=6s")
	c.create("orders", 3)
	silent := c.consumer("app", "orders")
	silent.wantAssignment(silent.join(), "orders/0 orders/1 orders/2")
	stuck := c.consumer("other", "orders")
	join := stuck.join()
	join.RebalanceTimeoutMillis = 1
	stuck.wantAssignment(join, "orders/0 orders/1 orders/2")
	successors := []*member{dial(t, n).member("app", "sticky", "orders"), dial(t, n).member("other", "sticky", "orders")}
	for _, m := range successors {
		m.beginJoin()
	}
	stuck.await(110, stuck.beat())
	awaitLog(t, n, "has timed out", "group=other", "timeout=rebalance")
	awaitLog(t, n, "has timed out", "group=app", "timeout=session")
	silent.want(110, silent.beat())
	for _, m := range successors {
		m.endJoin()
		m.wantJoin("orders/0 orders/1 orders/2")
	}
}
