package integration

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A node is killed while publishers send. They resume after its restart, and the stream has every
// confirmed message once and in order.
func TestNode_resumesAfterAKill(t *testing.T) {
	t.Parallel()
	n, ledger := rig.StartWithOrders(t)
	traffic := harness.StartTraffic([]string{n.Stream}, "orders", ledger, 2, 2)
	confirms := func() {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), rig.UsableWithin)
		defer cancel()
		if err := traffic.AwaitConfirms(ctx); err != nil {
			t.Error(err)
		}
	}
	confirms()
	traffic.KilledAll(time.Now(), rig.UsableWithin) // TestOvertakeWire checks the window of stored offsets
	n.Kill()
	n.Restart()
	confirms()
	if err := traffic.Stop(); err != nil {
		t.Error(err)
	}
	rig.CheckOrders(t, n, ledger, "after kill -9")
}

func TestNode_restoresABackup(t *testing.T) {
	t.Parallel()
	old, ledger := rig.StartWithOrders(t)
	folder, fresh := t.TempDir(), harness.Start(t)
	old.Run(t, "backup", folder).Want(0)
	fresh.Run(t, "restore", folder).Want(0)
	rig.CheckOrders(t, fresh, ledger, "after the restore")
}

func TestNode_stopsInOrder(t *testing.T) {
	t.Parallel()
	n, ledger := rig.StartWithOrders(t)
	conn := rig.Dial(t, n)
	if err := conn.StoreOffset("reader", "orders", 123); err != nil {
		t.Fatal(err)
	}
	if got, err := conn.QueryOffset(t.Context(), "reader", "orders"); err != nil || got != 123 {
		t.Fatalf("stored offset %d, %v", got, err)
	}
	if code := n.Stop(); code != 0 {
		t.Errorf("SIGTERM ends the node with %d", code)
	}
	n.Restart()
	rig.CheckOrders(t, n, ledger, "after SIGTERM")
	again := rig.Dial(t, n)
	defer again.Close()
	if got, err := again.QueryOffset(t.Context(), "reader", "orders"); err != nil || got != 123 {
		t.Errorf("after SIGTERM the stored offset is %d, %v: a clean stop flushes all", got, err)
	}
}

func TestNode_goesOnAfterAPause(t *testing.T) {
	t.Parallel()
	n, ledger := rig.StartWithOrders(t)
	conn := rig.Dial(t, n)
	defer conn.Close()
	n.Pause()
	paused := make(chan struct{})
	time.AfterFunc(500*time.Millisecond, func() {
		n.Continue()
		close(paused)
	})
	rig.PublishOrders(t, conn, ledger, 2, 500)
	<-paused
	rig.CheckOrders(t, n, ledger, "after a pause")
}

// A power loss may leave garbage after the last chunk. The node must remove it durably, which
// only a second start shows.
func TestNode_garbageBehindTheTail(t *testing.T) {
	t.Parallel()
	for _, row := range []struct {
		name    string
		garbage []byte
	}{{"zeros", make([]byte, 4096)}, {"text", []byte("this is no chunk")}} {
		t.Run(row.name, func(t *testing.T) {
			n, ledger := rig.StartWithOrders(t)
			n.Kill()
			segments := n.Segments()
			if len(segments) != 1 {
				t.Fatalf("%d segments", len(segments))
			}
			if err := harness.Extend(segments[0], row.garbage); err != nil {
				t.Fatal(err)
			}
			n.Restart()
			rig.CheckOrders(t, n, ledger, "after the first start")
			conn := rig.Dial(t, n)
			rig.PublishOrders(t, conn, ledger, 2, 500)
			conn.Close()
			if code := n.Stop(); code != 0 {
				t.Errorf("exit code %d", code)
			}
			n.Restart()
			rig.CheckOrders(t, n, ledger, "after the second start")
		})
	}
}
