//go:build cases

package kafka

import (
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A producer without an answer reconnects and resends. Each connection that it has given up would stay, and store its
// copy after the alarm. Only the first refusal may wait, or these would take over three minutes.
func TestProduce_isRefusedDuringAnAlarm(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t, harness.WithKafka)
	c := dial(t, d.Node)
	c.create("orders", 1)
	c.store("orders", "before")
	d.Leave(rig.AlarmBelow - rig.MiB)
	awaitMetric(t, d.Node, "disk_alarm", 1)

	silent := produce("orders", batch("held"))
	silent.Acks = 0
	dial(t, d.Node).send(silent)
	ctx := bounded(t)
	requests := slices.Repeat([]kmsg.Request{produce("orders", batch("refused"))}, 100)
	c.send(requests...)
	for i, q := range requests {
		a := c.receive(q)
		same(t, fmt.Sprint("the code of answer ", i), codeOf(a), 6)
		says(t, produced(a)[0].ErrorMessage, "low on disk")
		harness.Must(t, ctx.Err())
	}
	c.wantLog("orders", 0, "0:before")
	c.want(0, commit("billing", "orders", 1))

	d.Leave(2 * rig.LowBelow)
	rig.Eventually(t, "the record with acks=0 is stored", func() bool { return c.offset("orders", latest) > 1 })
	c.await(0, produce("orders", batch("after")))
	c.wantLog("orders", 0, "0:before 1:held 2:after")
}
