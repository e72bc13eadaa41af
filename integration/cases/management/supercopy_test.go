//go:build cases

package management

import (
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// The consumer is connected only to a partition in which neither name has an offset.
func TestTrackingCopy_seesAConsumerInAnyPartition(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	n.Run(t, "super", "create", "sales", "--partitions", "2").Want(0)
	n.Run(t, "tracking", "set", "sales-0", "old", "0", "--yes").Want(0)
	conn := rig.Dial(t, n)
	defer conn.Close()
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "sales-1", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}, Properties: map[string]string{"name": "app"}, Deliver: func(*client.Delivery) {},
	})
	harness.Must(t, err)
	n.Run(t, "tracking", "copy", "sales", "old", "app", "--yes").Want(4)
	n.Run(t, "tracking", "copy", "sales", "old", "app", "--yes", "--accept", "connected").Want(0)
}
