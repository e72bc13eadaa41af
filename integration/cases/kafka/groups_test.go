//go:build cases

package kafka

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// pair returns two eager members that share the topic orders, of two partitions.
func pair(t *testing.T, a, b *conn, sessionMS int32) (first, second *member) {
	t.Helper()
	a.create("orders", 2)
	first = a.member("app", "range", "orders")
	second = b.member("app", "range", "orders")
	first.sessionMS = sessionMS
	second.sessionMS = sessionMS
	first.wantJoin("orders/0 orders/1")
	second.beginJoin()
	first.await(27, first.heartbeat())
	first.wantJoin("orders/0")
	same(t, "K3: the newcomer's assignment", second.endJoin(), "orders/1")
	first.want(0, first.heartbeat())
	second.want(0, second.heartbeat())
	return first, second
}

func TestGroups_fenceCommits(t *testing.T) {
	n, c := start(t)
	a, b := pair(t, c, dial(t, n), 0)
	both := offsetFetch("app", "orders", 0, 1)
	a.want(0, a.commit("orders", 0, 5))
	b.want(0, b.commit("orders", 1, 7))
	a.want(0, a.commit("orders", 1, 1)) // an application that commits all that it ever held
	c.want(25, commit("app", "orders", 2))
	same(t, "offsets", positions(c.ask(both)), "orders/0=5 orders/1=7")

	c.create("other", 1)
	a.want(0, a.commit("other", 0, 3))
	c.wantPosition("app", "other", 3)

	b.leave()
	b.want(25, b.commit("orders", 1, 2))
	b.want(25, b.heartbeat())
	b.want(25, b.joinRequest())
	a.want(27, a.heartbeat())
	a.want(0, a.commit("orders", 1, 2)) // it is active there, but has not been told
	stale := a.heartbeat()
	a.wantJoin("orders/0 orders/1")
	a.want(22, stale)
	same(t, "offsets", positions(c.ask(both)), "orders/0=5 orders/1=7")

	addUser(t, n, "other")
	permit(t, n, "/", "other", everything)
	thief := login(t, n, "other")
	for _, q := range []kmsg.Request{a.commit("orders", 0, 1), a.heartbeat(), a.joinRequest(), leaveGroup("app", a.id)} {
		thief.want(25, q)
	}
	a.want(0, a.heartbeat())
}

func TestGroups_cooperativeMemberKeepsAPartitionUntilItsNextJoin(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	a := c.member("app", cooperative, "orders")
	b := dial(t, n).member("app", cooperative, "orders")
	a.wantJoin("orders/0 orders/1")
	b.beginJoin()
	a.await(27, a.heartbeat())
	a.wantJoin("orders/0")
	same(t, "the state", c.described("app").State, "PreparingRebalance")
	a.want(0, a.commit("orders", 1, 9)) // as it revokes the partition
	a.want(27, a.heartbeat())
	a.wantJoin("orders/0")
	same(t, "the newcomer's assignment", b.endJoin(), "orders/1")
	same(t, "K3: the offset", positions(c.ask(offsetFetch("app", "orders", 1))), "orders/1=9")

	// A client that was removed may come back with the partitions that it had. It must drop their positions first.
	b.leave()
	b.id = ""
	b.wantJoin("")
	b.want(27, b.heartbeat())
	b.wantJoin("orders/1")
}

func TestGroups_removeMembersThatTimeOut(t *testing.T) {
	const session = 6 * time.Second
	for name, heartbeats := range map[string]bool{"session": false, "rebalance": true} {
		t.Run(name, func(t *testing.T) {
			n, c := start(t)
			c.create("orders", 2)
			slow := c.member("app", "range", "orders")
			slow.sessionMS = int32(session.Milliseconds())
			began := time.Now()
			slow.wantJoin("orders/0 orders/1")
			next := dial(t, n).member("app", "range", "orders")
			next.beginJoin()
			if heartbeats {
				slow.await(25, slow.heartbeat())
			}
			next.endJoin()
			awaitLog(t, n, "timeout="+name)
			same(t, "the member had its time", time.Since(began) >= session, true)
			slow.want(25, slow.heartbeat())
			next.wantJoin("orders/0 orders/1")
		})
	}
}

func TestGroups_staticMemberTakesItsPlaceAtOnce(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	old := c.member("app", "range", "orders")
	old.instanceID = new("pod-1")
	old.wantJoin("orders/0")
	restarted := dial(t, n).member("app", "range", "orders")
	restarted.instanceID = old.instanceID
	restarted.wantJoin("orders/0")
	for _, q := range []kmsg.Request{old.heartbeat(), old.commit("orders", 0, 1), old.joinRequest(), leaveGroup("app", old.id)} {
		old.want(82, q)
	}
	restarted.want(0, restarted.heartbeat())
	same(t, "the instance", *c.described("app").Members[0].InstanceID, "pod-1")

	remove := leaveGroup("app", "")
	remove.Members[0].InstanceID = old.instanceID
	c.want(0, remove)
	restarted.want(25, restarted.heartbeat())
}

func TestGroups_followTheirTopics(t *testing.T) {
	n, c := start(t, "--kafka-auto-create=off")
	m := c.member("app", cooperative, "orders")
	m.wantJoin("")
	c.create("orders", 1)
	m.want(27, m.heartbeat())
	m.wantJoin("orders/0")

	// The group has never committed, and still starts at the first record of an added partition.
	run(t, n, "stream grow orders --partitions 2 --yes")
	m.want(27, m.heartbeat())
	m.wantJoin("orders/0 orders/1")
	same(t, "K3: the start", positions(c.ask(offsetFetch("app", "orders", 1))), "orders/1=0")

	c.want(0, deleteTopic("orders"))
	m.want(27, m.heartbeat())
	m.want(0, m.commit("orders", 0, 1000)) // Java joins only after this commit has succeeded
	c.create("orders", 2)
	m.want(25, m.commit("orders", 0, 1000)) // its position belongs to the deleted topic
	m.want(25, m.heartbeat())
	c.wantPosition("app", "orders", -1)
}

func TestGroups_refusals(t *testing.T) {
	_, c := start(t)
	c.create("orders", 2)
	for want, change := range map[int16][]func(q *kmsg.JoinGroupRequest){
		23: {
			func(q *kmsg.JoinGroupRequest) { q.ProtocolType = "" },
			func(q *kmsg.JoinGroupRequest) { q.Protocols = nil },
			func(q *kmsg.JoinGroupRequest) { q.Protocols[0].Metadata = q.Protocols[0].Metadata[:7] },
		},
		24: {func(q *kmsg.JoinGroupRequest) { q.Group = "" }, func(q *kmsg.JoinGroupRequest) { q.Group = "\xff" }},
		25: {func(q *kmsg.JoinGroupRequest) { q.MemberID = "from-another-broker" }},
		26: {func(q *kmsg.JoinGroupRequest) { q.SessionTimeoutMillis = 5_999 }, func(q *kmsg.JoinGroupRequest) { q.SessionTimeoutMillis = 1_800_001 }},
	} {
		for _, change := range change {
			q := joinGroup("app", firstJoin, "range", "orders")
			change(q)
			c.want(want, q)
		}
	}
	c.member("app", "range", "orders").getID() // and abandons the join
	same(t, "groups", c.groups(), "")
}

// Topics that don't exist count as one subscription each, so ten joins could take all 250,000.
func TestGroups_leaveAShareToOtherVirtualHosts(t *testing.T) {
	n, greedy := start(t)
	run(t, n, "vhost add shop")
	addUser(t, n, "app")
	permit(t, n, "shop", "app", everything)
	topics := make([]string, 25_000)
	for i := range topics {
		topics[i] = fmt.Sprint("t", i)
	}
	var last *member
	for i := range 9 {
		last = greedy.member(fmt.Sprint("wide", i), "range", topics...)
		last.wantJoin("")
	}
	greedy.want(81, joinGroup("more", firstJoin, "range", "orders"))
	awaitLog(t, n, "one of several virtual hosts")
	last.wantJoin("")
	login(t, n, "shop:app").member("app", "range", topics...).wantJoin("")
}

func TestGroups_takeTheDefaultAssignorOfEachLibrary(t *testing.T) {
	_, c := start(t)
	c.create("orders", 2)
	for _, assignor := range []string{"range", "roundrobin", "sticky", cooperative, "RoundRobinAssigner", "rack-affinity", "roundrobin_v2"} {
		c.member("of-"+assignor, assignor, "orders").wantJoin("orders/0 orders/1")
	}
}

func TestGroups_countTowardsTheQuota(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 2)
	addUser(t, n, "app")
	permit(t, n, "/", "app", everything)
	run(t, n, "user limit set app --max-channels 3")
	c := login(t, n, "app")
	first := c.member("one", "range", "orders")
	first.wantJoin("orders/0 orders/1")
	first.wantJoin("orders/0 orders/1")
	c.want(81, joinGroup("two", firstJoin, "range", "orders"))
	awaitLog(t, n, "max-channels")
	first.leave()
	c.want(0, joinGroup("two", firstJoin, "range", "orders"))
}

// A missing permission causes a rebalance only if another member may have it.
func TestGroups_memberWithoutPermissionYields(t *testing.T) {
	n, owner := start(t)
	owner.create("orders", 2)
	addUser(t, n, "app")
	permit(t, n, "/", "app", everything)
	m := login(t, n, "app").member("app", "range", "orders")
	m.wantJoin("orders/0 orders/1")
	partial := admin.Patterns{Read: "^orders(-1)?$"}
	permit(t, n, "/", "app", partial)
	m.want(0, m.heartbeat())
	m.want(29, m.commit("orders", 0, 1))

	permit(t, n, "/", "app", everything)
	other := owner.member("app", "range", "orders")
	other.beginJoin()
	m.await(27, m.heartbeat())
	m.wantJoin("orders/0")
	other.endJoin()
	permit(t, n, "/", "app", partial)
	m.want(27, m.heartbeat())
	m.want(30, m.joinRequest())
	awaitLog(t, n, "orders-0")
	other.wantJoin("orders/0 orders/1")
}

// No node owns a member, so each takes its requests, also while the one that took its join is dead.
func TestGroups_outliveAnyNode(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	a, b := pair(t, dial(t, cluster.Nodes[0]), dial(t, cluster.Nodes[1]), 0)
	a.want(0, a.commit("orders", 0, 1))
	dial(t, cluster.Nodes[0]).want(0, commit("stopped", "orders", 1))
	var listed []string
	for _, n := range cluster.Nodes {
		listed = append(listed, strings.Fields(dial(t, n).groups())...)
	}
	same(t, "groups that the brokers list together", len(listed), 2)

	cluster.Nodes[0].Kill()
	a.conn = dial(t, cluster.Nodes[2])
	a.await(0, a.commit("orders", 0, 2))
	a.want(0, a.heartbeat())
	b.want(0, b.heartbeat())
	same(t, "K6: the assignment", a.sync(), "orders/0")
	b.leave()
	a.await(27, a.heartbeat())
	a.wantJoin("orders/0 orders/1")
}
