//go:build cases

package kafka

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
)

// A log of 0.9 has a producer's last sequence, but not its batches. The leader then judges by that sequence alone.
func TestOlderRelease_producerAndGroupGoOn(t *testing.T) {
	t.Parallel()
	from := func(sequence int32, values ...string) kmsg.Request {
		return produce("orders", sequenced(7, sequence, values...))
	}
	n := harness.Release09.Start(t, harness.WithKafka)
	c := dial(t, n)
	c.create("orders", 1)
	c.await(0, from(0, "a", "b"))
	c.want(0, from(2, "c"))
	c.commitOrders("app", 2, "")
	n.Stop()

	harness.Must(t, n.TryUpgrade())
	c = dialOnceOpen(t, n, "orders")
	c.await(46, from(2, "c")) // a duplicate, whose offset is not known
	c.want(46, from(0, "a", "b"))
	c.want(45, from(4, "early"))
	c.want(0, from(3, "d"))
	same(t, "K1: the offset of a resent batch", produced(c.want(0, from(3, "d")))[0].BaseOffset, 3)
	c.want(45, from(3, "reused", "reused"))
	c.wantLog("orders", 0, "0:a 1:b 2:c 3:d")
	c.wantOrdersCommit("app", 2, "")
}

// The nodes of two releases must assign alike. So the sticky rule and the consumer protocol wait for the last node, and
// the upgrade itself moves no partition.
func TestOlderRelease_groupBecomesStickyWithTheLastNode(t *testing.T) {
	t.Parallel()
	cluster := harness.LastRelease.StartCluster(t, 3, harness.WithKafka, asGuest)
	upgrade := func(n *harness.Node) {
		n.Stop()
		harness.Must(t, n.TryUpgrade())
	}
	upgrade(cluster.Nodes[0])
	c := dial(t, cluster.Nodes[0])
	c.await(0, createTopic("orders", 6))
	a := c.member("app", "sticky", "orders")
	b := dial(t, cluster.Nodes[1]).member("app", "sticky", "orders")
	a.wantJoin("orders/0 orders/1 orders/2 orders/3 orders/4 orders/5")
	b.beginJoin()
	a.await(27, a.heartbeat())
	a.wantJoin("orders/0 orders/2 orders/4")
	b.endJoin()
	b.wantJoin("orders/1 orders/3 orders/5")
	modern := c.consumer("app", "orders")
	says(t, modern.want(35, modern.join()).(*kmsg.ConsumerGroupHeartbeatResponse).ErrorMessage, "0.11")

	upgrade(cluster.Nodes[1])
	upgrade(cluster.Nodes[2])
	b.conn = dial(t, cluster.Nodes[2])
	for _, m := range []*member{a, b} {
		m.await(0, m.heartbeat())
	}
	modern.await(0, modern.join())
	a.await(27, a.heartbeat())
	a.wantJoin("orders/0 orders/2")
	b.await(27, b.heartbeat())
	b.wantJoin("orders/1 orders/3")
	modern.wantAssignment(modern.join(), "orders/4 orders/5")
}
