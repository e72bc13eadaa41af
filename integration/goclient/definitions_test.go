package goclient

import (
	"fmt"
	"strings"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// bindAndPublish sends each message through a binding that another node has just confirmed.
func bindAndPublish(t *testing.T, binding, publishing *harness.Node, stream string, messages int) {
	t.Helper()
	binder, publisher := openAMQP(t, binding), openAMQP(t, publishing)
	publisher.declare(stream)
	for i := range messages {
		key := fmt.Sprint(stream, "-", i)
		harness.Must(t, binder.QueueBind(stream, key, "amq.direct", false, nil))
		publisher.publish("amq.direct", key, amqp091.Publishing{Body: []byte(key)})
	}
	if got := publisher.declare(stream).Messages; got != messages {
		t.Errorf("bound on %s and published through %s: %d of %d confirmed messages are stored", binding.Name, publishing.Name, got, messages)
	}
}

// A binding holds on every node once it is confirmed, and a dead node delays declarations only once.
// The test compares two durations, so it does not run in parallel with others.
func TestDefinitions_holdOnEveryNode(t *testing.T) {
	c, network := harness.StartPartitionable(t, 3, withAMQP)
	network.Link.SetRoundTrip(2 * time.Millisecond)
	for _, a := range c.Nodes {
		for _, b := range c.Others(a) {
			bindAndPublish(t, a, b, a.Name+b.Name, 25)
		}
	}
	followers := c.Others(c.MetaLeader())
	channel := openAMQP(t, followers[0])
	declare := func(prefix string) time.Duration {
		begin := time.Now()
		for i := range 100 {
			harness.Must(t, channel.ExchangeDeclare(fmt.Sprint(prefix, i), "direct", true, false, false, false, nil))
		}
		return time.Since(begin)
	}
	healthy := declare("healthy")
	followers[1].Kill()
	degraded := declare("degraded")
	t.Logf("FIGURE %s: 100 declarations took %d ms, and %d ms with a dead node", t.Name(), healthy.Milliseconds(), degraded.Milliseconds())
	if degraded > healthy+10*time.Second {
		t.Error("the dead node has cost more than 10 s")
	}
}

func logsIn(n *harness.Node, user string) bool {
	conn, err := amqp091.Dial("amqp://" + user + ":secret@" + n.AMQP)
	if err == nil {
		_ = conn.Close()
	}
	return err == nil
}

func addAdministrator(t *testing.T, n *harness.Node, user string) {
	t.Helper()
	harness.Must(t, n.Request("PUT", n.Management+"/api/users/"+user, map[string]string{"password": "secret", "tags": "administrator"}).Failure())
	harness.Must(t, n.Request("PUT", n.Management+"/api/permissions/%2F/"+user, map[string]string{"configure": ".*", "write": ".*", "read": ".*"}).Failure())
}

func isReady(n *harness.Node) bool { return n.Request("GET", "/readyz", nil).Status == 200 }

// Whichever link of three nodes breaks, all of them follow the definitions and stay in service.
func TestDefinitions_passEachBrokenLink(t *testing.T) {
	t.Parallel()
	c, network := harness.StartPartitionable(t, 3, withAMQP)
	for _, third := range c.Nodes {
		a, b := c.Others(third)[0], c.Others(third)[1]
		addAdministrator(t, third, "ann")
		if !logsIn(a, "ann") || !logsIn(b, "ann") {
			t.Error("a new user can't log in")
		}
		network.CutBoth(a, b)
		cutAt := time.Now()
		harness.Must(t, third.Request("DELETE", third.Management+"/api/users/ann", nil).Failure())
		if logsIn(a, "ann") || logsIn(b, "ann") {
			t.Fatalf("a deleted user logs in while %s and %s are apart", a.Name, b.Name)
		}
		rig.Within(t, "the third node leads, and all are ready", 15*time.Second, func() bool { return c.MetaLeader() == third && isReady(a) && isReady(b) })
		bindAndPublish(t, a, b, a.Name+b.Name, 3)
		bindAndPublish(t, b, a, b.Name+a.Name, 3)
		t.Logf("FIGURE %s: %s and %s served new definitions %d ms after their link broke", t.Name(), a.Name, b.Name, time.Since(cutAt).Milliseconds())
		network.Heal()
		rig.Eventually(t, "the link is back", func() bool { return a.Run(t, "status").Code == 0 })
	}
}

// The leadership can't move to a drained node, so the node that has lost the leader stops serving.
func TestDefinitions_staleNodeServesNobody(t *testing.T) {
	t.Parallel()
	c, network := harness.StartPartitionable(t, 3, withAMQP)
	leader := c.MetaLeader()
	drained, stale := c.Others(leader)[0], c.Others(leader)[1]
	leader.Run(t, "node", "drain", drained.Name).Want(0)
	addAdministrator(t, leader, "ann")
	client := openAMQP(t, stale)

	network.CutBoth(leader, stale)
	harness.Must(t, leader.Request("DELETE", leader.Management+"/api/users/ann", nil).Failure())
	rig.Within(t, "the node disconnects its clients", toldWithin, client.conn.IsClosed)
	if logsIn(stale, "ann") {
		t.Error("a deleted user logs in")
	}
	const reason = "can't reach the metadata's leader"
	stale.Request("GET", "/readyz", nil).Want(t, 503, reason)
	stale.Request("GET", stale.Management+"/api/users", nil, harness.As("ann", "secret")).Want(t, 503, reason)
	stale.Run(t, "status").Want(8, reason)
	rig.Eventually(t, "a peer calls it stale", func() bool { return strings.Contains(drained.Run(t, "cluster", "members").Out, "stale") })

	network.Heal()
	rig.Eventually(t, "the node is ready again", func() bool { return isReady(stale) })
	bindAndPublish(t, leader, stale, "orders", 1)
}
