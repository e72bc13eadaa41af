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
	"github.com/millrace/millrace/integration/rig"
)

func TestGroups_areListedAndDescribed(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	c.create("hidden", 1)
	c.want(0, commit("stopped", "orders", 1))
	c.want(0, commit("secret", "hidden", 1))
	m := c.member("running", "range", "orders", "hidden")
	m.wantJoin("hidden/0 orders/0 orders/1")
	same(t, "groups", c.groups(), "running=Stable secret=Empty stopped=Empty")
	same(t, "stable groups", c.groups("Stable"), "running=Stable")
	same(t, "empty groups", c.groups("EMPTY"), "secret=Empty stopped=Empty")
	same(t, "the state with offsets", c.described("stopped").State, "Empty")
	same(t, "the state without", c.described("unknown").State, "Dead")

	show := func(c *conn) string {
		g := c.described("running")
		same(t, "members", len(g.Members), 1)
		described := g.Members[0]
		same(t, "the id is a part of the member's", described.MemberID != m.id && strings.HasPrefix(m.id, described.MemberID), true)
		var subscription kmsg.ConsumerMemberMetadata
		var assignment kmsg.ConsumerMemberAssignment
		harness.Must(t, subscription.ReadFrom(described.ProtocolMetadata))
		harness.Must(t, assignment.ReadFrom(described.MemberAssignment))
		return fmt.Sprint(g.State, " ", g.Protocol, " ", described.ClientID, " ", described.ClientHost, " ", subscription.Topics, " ", assigned(assignment))
	}
	same(t, "the group", show(c), "Stable range test /127.0.0.1 [hidden orders] hidden/0 orders/0 orders/1")

	addUser(t, n, "app")
	permit(t, n, "/", "app", admin.Patterns{Read: "^orders"})
	limited := login(t, n, "app")
	same(t, "groups", limited.groups(), "running=Stable stopped=Empty")
	same(t, "the group", show(limited), "Stable range test /127.0.0.1 [orders] orders/0 orders/1")
	same(t, "the state of a hidden group", limited.described("secret").State, "Dead")
	permit(t, n, "/", "app", admin.Patterns{})
	same(t, "groups", limited.groups(), "")
	same(t, "the state of a hidden group", limited.described("running").State, "Dead")
}

// The members have no connection to the node that the commands ask.
func TestGroups_areSeenByOperators(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 3, harness.WithKafka, asGuest)
	n := cluster.Nodes[2]
	a, b := pair(t, dial(t, cluster.Nodes[0]), dial(t, cluster.Nodes[1]), 0)
	a.store("orders", "a", "b", "c")
	a.want(0, a.commit("orders", 0, 1))
	wantLag := func(want int) {
		t.Helper()
		series := `millrace_consumer_lag_messages{vhost="/",stream="orders-0",reference="app"}`
		rig.Retry(t, hangs, func() error {
			if got, err := cluster.Leader("orders-0").Metric("/metrics/streams", series); err != nil || int(got) != want {
				return fmt.Errorf("the lag that alerts read is %v, want %d: %w", got, want, err)
			}
			return nil
		})
		same(t, "consumer lag has the group", strings.Contains(n.Run(t, "consumer", "lag", "--group", "app").Want(0), "orders"), true)
	}
	wantLag(2)

	idle := dial(t, n).consumer("app", "orders") // it has one row, although it has no partition
	join := idle.join()
	join.InstanceID = new("last") // by its id
	idle.wantAssignment(join, "")
	var rows []string
	for _, c := range rig.GetJSON[admin.Across[admin.Consumer]](t, n, "/api/v1/consumers").Items {
		rows = append(rows, fmt.Sprint(c.Reference, " ", c.Stream, " ", c.Protocol, " ", c.Node, " ", c.Activity, " ", c.Why != ""))
	}
	slices.Sort(rows)
	same(t, "consumers", strings.Join(rows, ", "), "app orders-0 kafka n1 single_active true, app orders-0 kafka n3 waiting true, "+
		"app orders-1 kafka n2 single_active true")
	same(t, "rows of consumer list", strings.Count(n.Run(t, "consumer", "list", "--group", "app").Want(0), "orders-"), 3)
	idle.want(0, idle.at(-1))
	same(t, "consumer groups names the client", strings.Count(n.Run(t, "consumer", "groups").Want(0), "test"), 2)

	for _, stream := range []string{"orders", "orders-0"} {
		refused := n.Run(t, "tracking", "set", stream, "app", "first", "--yes")
		same(t, "tracking set is refused", refused.Code != 0 && strings.Contains(refused.Err, `Kafka group "app"`), true)
	}
	a.wantPosition("app", "orders", 1)

	a.leave()
	b.leave()
	wantLag(2)
	run(t, n, "tracking set orders app first --yes")
	a.wantPosition("app", "orders", 0)
	wantLag(3)
	same(t, "consumers", len(rig.GetJSON[admin.Across[admin.Consumer]](t, n, "/api/v1/consumers").Items), 0)
}

// Without its first partition, a super stream's others would change their numbers, so it is no topic.
func TestGroups_ofAnInvalidTopicAreReported(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	m := c.member("app", "range", "orders")
	m.wantJoin("orders/0 orders/1")
	unbound := n.Run(t, "exchange", "unbind", "orders", "orders-0", "--binding-key", "0", "--yes")
	unbound.Want(0)
	same(t, "the command warns", strings.Contains(unbound.Err, "Kafka's clients"), true)
	remedy := rig.AwaitProblem(t, n, "topic_invalid")

	run(t, n, "exchange unbind orders orders-1 --binding-key 1 --yes")
	run(t, n, "exchange bind orders orders-0 --binding-key 0 --yes")
	run(t, n, "exchange bind orders orders-1 --binding-key 1 --yes")
	m.want(25, m.heartbeat())
	m = c.member("app", "range", "orders")
	m.wantJoin("orders/0 orders/1")
	remedy.Ends()

	run(t, n, "stream delete orders-0 --yes")
	remedy = rig.AwaitProblem(t, n, "topic_invalid")
	remedy.Run("stream undelete orders-0", "orders-0")
	m.want(25, m.heartbeat())
	c.member("app", "range", "orders").wantJoin("orders/0 orders/1")
	remedy.Ends()
}

// An operator need not wait for the rebalance timeout of a member that hangs.
func TestGroups_activateRemovesAMemberThatHangs(t *testing.T) {
	n, c := start(t)
	c.create("orders", 2)
	hung := c.member("app", "range", "orders")
	hung.wantJoin("orders/0 orders/1")
	next := dial(t, n).member("app", "range", "orders")
	next.beginJoin()
	hung.await(27, hung.heartbeat())
	run(t, n, "consumer activate orders app")
	next.endJoin()
	hung.want(25, hung.commit("orders", 1, 1))
	next.wantJoin("orders/0 orders/1")
}

// A new stream has no leader for a moment, which must not fail the tools of every other topic.
func TestGroups_areDescribedWhileTopicsComeAndGo(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.want(0, commit("app", "orders", 0))
	changes := dial(t, n)
	for i := range 10 {
		topic := fmt.Sprint("new", i)
		for _, change := range []kmsg.Request{createTopic(topic, 4), deleteTopic(topic)} {
			changes.send(change)
			for range 3 {
				same(t, "the state", c.described("app").State, "Empty")
				same(t, "the groups", c.groups(), "app=Empty")
			}
			same(t, "the code of the change", codeOf(changes.receive(change)), 0)
		}
	}
}

// A commit of 1 stores a remembered start too.
func TestGroups_withTheLongestIDIsListedOnce(t *testing.T) {
	_, c := start(t)
	c.create("orders", 1)
	id := strings.Repeat("g", 255)
	c.want(0, commit(id, "orders", 1))
	groups := c.want(0, &kmsg.ListGroupsRequest{}).(*kmsg.ListGroupsResponse).Groups
	same(t, "groups", len(groups), 1)
	same(t, "the id", groups[0].Group, id)
}
