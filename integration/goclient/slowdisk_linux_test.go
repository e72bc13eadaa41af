package goclient

import (
	"fmt"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func slowSyncs(t *testing.T, n *harness.Node) (heal func()) {
	heal, err := n.SlowSyncs(3 * time.Second)
	if err != nil {
		t.Skip("strace can't attach to the node: ", err)
	}
	t.Cleanup(heal)
	return heal
}

// A follower's syncs take 3 s. Without the stall detection, only the rule for stale nodes keeps old definitions from its clients.
func TestDefinitions_holdOnASlowNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, withAMQP, "--disk-stall-after=0")
	leader := c.MetaLeader()
	slow := c.Others(leader)[0]
	addAdministrator(t, leader, "ann")
	binder, publisher := openAMQP(t, leader), openAMQP(t, slow)
	binder.declare("orders")
	heal := slowSyncs(t, slow)

	harness.Must(t, binder.QueueBind("orders", "key", "amq.direct", false, nil))
	confirm, err := publisher.PublishWithDeferredConfirm("amq.direct", "key", false, false, amqp091.Publishing{})
	if err == nil && confirm.Wait() && binder.declare("orders").Messages == 0 {
		t.Error("a confirmed message has missed a confirmed binding")
	}
	harness.Must(t, leader.Request("DELETE", leader.Management+"/api/users/ann", nil).Failure())
	if logsIn(slow, "ann") {
		t.Error("a deleted user logs in")
	}
	heal()
	rig.Eventually(t, "the node is ready again", func() bool { return isReady(slow) })
	bindAndPublish(t, leader, slow, "later", 1)
}

func TestDefinitions_slowClusterKeepsItsClients(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, withAMQP)
	leader := c.MetaLeader()
	var clients []amqpChannel
	for _, n := range c.Nodes {
		clients = append(clients, openAMQP(t, n))
	}
	for _, n := range c.Nodes {
		slowSyncs(t, n)
	}
	for i := range 3 {
		leader.Request("PUT", fmt.Sprint(leader.Management, "/api/vhosts/v", i), nil, harness.Within(time.Minute)) // it may time out
	}
	for i, client := range clients {
		if client.conn.IsClosed() {
			t.Errorf("%s has disconnected its client", c.Nodes[i].Name)
		}
	}
}
