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
