//go:build cases

package upgrades

import (
	"net/url"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire/amqp"
)

// A consumer may move to any node, so none accepts m.routing_key until all know it.
func TestUpgrade_keyFilterWaitsForAllNodes(t *testing.T) {
	t.Parallel()
	const byKey = "m.routing_key = 'k'"
	c := harness.Release08.StartCluster(t, 3)
	upgrade := func(nodes ...*harness.Node) {
		for _, n := range nodes {
			n.Stop()
			harness.Must(t, n.TryUpgrade())
		}
	}
	subscribe := func(n *harness.Node, expression string) error {
		conn := rig.Dial(t, n)
		defer conn.Close()
		_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{Stream: "s", Offset: rig.FromFirst, Expression: expression, Deliver: func(*client.Delivery) {}})
		return err
	}
	first := c.Nodes[0]
	first.Run(t, "stream", "create", "s").Want(0)
	first.Publish(t, "s", amqp.AppendData(amqp.AppendKey(nil, "k"), []byte("keyed")))
	upgrade(first)
	for _, n := range c.Nodes {
		rig.Retry(t, rig.UsableWithin, func() error { return subscribe(n, "n = 1") })
		if err := subscribe(n, byKey); err == nil || !strings.Contains(err.Error(), "0.9 or later on all nodes") {
			t.Errorf("%s answers %v", n.Name, err)
		}
	}
	search := "/console/stream/messages?vhost=%2F&stream=s&where=" + url.QueryEscape(byKey)
	if err := first.Call("GET", search, nil, nil); err == nil || !strings.Contains(err.Error(), "0.9.0 on all nodes") {
		t.Errorf("the console answers %v", err)
	}

	upgrade(c.Nodes[1:]...)
	for _, n := range c.Nodes {
		rig.Retry(t, rig.UsableWithin, func() error { return subscribe(n, byKey) })
	}
	rig.Retry(t, rig.UsableWithin, func() error { return first.Call("GET", search, nil, nil) })
	first.Run(t, "consume", "s", "--where", byKey).Want(0, "keyed")
}
