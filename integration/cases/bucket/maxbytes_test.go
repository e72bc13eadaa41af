//go:build cases

package bucket

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Release 0.4 lets a stream with a small max-bytes grow to a whole segment. After the upgrade the limit
// holds, and the oversized unit stays until the newer messages alone reach the limit.
func TestSmallMaxBytes(t *testing.T) {
	t.Parallel()
	const limit, batch = 1_000_000, 50
	for name, flags := range map[string][]string{"without a bucket": rig.RetainOften, "with a bucket": saverFlags(folderStore(t))} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := &rig.NumberedNode{T: t, Node: harness.Release04.Start(t, flags...), Next: map[string]int{}}
			r.Connect()
			r.Create("orders", "max-length-bytes", fmt.Sprint(limit), "stream-max-segment-size-bytes", "500000000")
			if name == "with a bucket" {
				(&saver{NumberedNode: r}).awaitSaved("orders")
			}
			r.Publish("orders", 3000)
			r.Node.Stop()
			harness.Must(t, r.Node.TryUpgrade())
			r.Connect()
			r.Publish("orders", 1)
			if plan := rig.GetJSON[admin.Retention](t, r.Node, ordersPath+"/retention"); plan.Deletes.Messages > 0 || plan.DeletesLater.Messages != 3000 {
				t.Errorf("after one more message, %+v go, and %+v later", plan.Deletes, plan.DeletesLater)
			}
			for range 2 * limit / batch / rig.MessageBytes {
				r.Publish("orders", batch)
				if kept := r.Describe("orders").Bytes.User; kept < limit*2/3 {
					t.Fatalf("V21: the stream keeps only %d bytes", kept)
				}
			}
			rig.Eventually(t, "the limit holds", func() bool { return r.Describe("orders").Bytes.User <= limit })
			r.Read("orders", rig.FromFirst)
		})
	}
}
