//go:build cases

package remedies

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/integration/rig"
)

func TestRemedy_ofAShortDisk(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	d.Create("orders")
	d.Publish("orders", 10)
	d.Create("logs", "stream-max-segment-size-bytes", "500000")
	for range 100 {
		d.Publish("logs", 100)
	}
	shorten := func(remedy *rig.Remedy, bytes int) {
		t.Helper()
		remedy.Run(fmt.Sprintf("stream retention logs --set max-bytes=%d --yes", bytes), "")
		remedy.Ends()
		if kept := d.Next["logs"] - d.Read("logs", rig.FromFirst); kept*rig.MessageBytes < bytes-500_000 {
			t.Errorf("V21: a limit of %d bytes keeps only %d messages", bytes, kept)
		}
	}
	d.Leave(rig.AlarmBelow - rig.MiB/2)
	shorten(rig.AwaitProblem(t, d.Node, "disk_alarm"), 5_000_000)
	d.Leave(rig.LowBelow - rig.MiB/2)
	shorten(rig.AwaitProblem(t, d.Node, "disk_low"), 1_000_000)
	d.Publish("orders", 1)
	if first := d.Read("orders", rig.FromFirst); first != 0 {
		t.Errorf("V1: the other stream begins at %d", first)
	}
}

func TestRemedy_ofAMemoryAlarm(t *testing.T) {
	t.Parallel()
	n, ledger := rig.StartWithOrders(t)
	n.Stop()
	n.AddArgs("GOMEMLIMIT=4MiB")
	n.Restart()
	defer rig.Dial(t, n).Abort()
	remedy := rig.AwaitProblem(t, n, "memory_alarm")
	remedy.Run("connection list", "guest")
	n.Stop()
	n.AddArgs("--memory-limit", "512MiB")
	n.Restart()
	remedy.Ends()
	rig.CheckStream(t, n, "orders", ledger, "with more memory")
}
