//go:build cases

package streams

import (
	"context"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// tracked is a node with 500 messages, seen from the command line too.
func tracked(t *testing.T) *rig.TrackingNode {
	t.Helper()
	n, _ := rig.StartWithOrders(t)
	d := &rig.TrackingNode{T: t, Node: n, Conn: rig.Dial(t, n)}
	t.Cleanup(func() { d.Conn.Close() })
	return d
}

// killAndRestart ends the node by SIGKILL and starts it again.
func killAndRestart(d *rig.TrackingNode) {
	d.T.Helper()
	d.Node.Kill()
	d.Node.Restart()
	d.Conn = rig.Dial(d.T, d.Node)
}

func wantStored(d *rig.TrackingNode, when, reference string, want uint64) {
	d.T.Helper()
	if got, err := d.Conn.QueryOffset(d.T.Context(), reference, "orders"); err != nil || got != want {
		d.T.Errorf("%s%s: %s has stored %d, %v; want %d", rig.IfAnswered("V13", err), when, reference, got, err, want)
	}
}

func wantNothing(d *rig.TrackingNode, when, reference string) {
	d.T.Helper()
	if got, err := d.Conn.QueryOffset(d.T.Context(), reference, "orders"); client.Code(err) != wire.CodeNoOffset {
		d.T.Errorf("%s%s: %s is answered %d, %v; want code %d", rig.IfAnswered("V13", err), when, reference, got, err, wire.CodeNoOffset)
	}
}

func mustStore(d *rig.TrackingNode, reference string, offset uint64) {
	d.T.Helper()
	if err := d.Conn.StoreOffset(reference, "orders", offset); err != nil {
		d.T.Fatal(err)
	}
	wantStored(d, "stored", reference, offset)
}

// An operator's change or deletion of a stored offset survives an immediate kill -9. The client's
// earlier value does not return.
func TestTracking_changesAreForGood(t *testing.T) {
	t.Parallel()
	d := tracked(t)
	for _, reference := range []string{"gone", "back", "forth", "kept"} {
		mustStore(d, reference, 300)
	}
	var moved admin.MovedOffset
	runCommand(d, &moved, "tracking", "set", "orders", "kept", "301", "--yes", "-o", "json") // all is written by it
	mustStore(d, "gone", 310)                                                                // in memory alone
	mustStore(d, "back", 310)
	var gone admin.TrackingEntry
	runCommand(d, &gone, "tracking", "delete", "orders", "gone", "--yes", "-o", "json")
	runCommand(d, &moved, "tracking", "set", "orders", "back", "100", "--yes", "-o", "json")
	if moved.Before == nil || *moved.Before != 310 || moved.Value != 100 {
		t.Errorf("V13: moved back: %+v", moved)
	}
	// The last one before the kill: nothing behind it has it written too.
	runCommand(d, &moved, "tracking", "set", "orders", "forth", "next", "--yes", "-o", "json")
	killAndRestart(d)
	wantNothing(d, "killed", "gone")
	wantStored(d, "killed", "back", 100)
	wantStored(d, "killed", "forth", 499)
	wantStored(d, "killed", "kept", 301)

	mustStore(d, "gone", 5) // it may begin anew
	runCommand(d, &moved, "tracking", "copy", "orders", "gone", "twin", "-o", "json")
	runCommand(d, &gone, "tracking", "delete", "orders", "gone", "--yes", "-o", "json")
	if code := d.Node.Stop(); code != 0 {
		t.Errorf("the node ends with %d", code)
	}
	d.Node.Restart()
	d.Conn = rig.Dial(t, d.Node)
	wantNothing(d, "stopped", "gone")
	wantStored(d, "stopped", "twin", 5)
}

// Any 64-bit value can be stored, including 0 and values far beyond the stream's end. Such a
// consumer has a lag of 0 and is shown as ahead. A subscription at that offset gets the next
// message.
func TestTracking_specialValues(t *testing.T) {
	t.Parallel()
	d := tracked(t)
	values := map[string]uint64{"zero": 0, "last": 499, "far": 1 << 63, "farthest": 1<<64 - 1}
	for reference, value := range values {
		mustStore(d, reference, value)
	}
	var moved admin.MovedOffset
	runCommand(d, &moved, "tracking", "set", "orders", "middle", "250", "-o", "json")
	values["middle"] = 250
	killAndRestart(d)
	for reference, value := range values {
		wantStored(d, "killed", reference, value)
	}
	var list []admin.TrackingEntry
	runCommand(d, &list, "tracking", "list", "orders", "--kind", "offset", "-o", "json")
	lags := map[string]uint64{"zero": 499, "middle": 249, "last": 0, "far": 0, "farthest": 0}
	for _, r := range list {
		if ahead := r.Value > 499; r.Value != values[r.Name] || *r.Lag != lags[r.Name] || r.Ahead != ahead || r.Stale {
			t.Errorf("V13: %s is listed as %+v with a lag of %d", r.Name, r, *r.Lag)
		}
	}
	if len(list) != len(values) {
		t.Errorf("V13: %d references are listed, want %d", len(list), len(values))
	}
	d.Id = 500
	for _, at := range []uint64{500, 1 << 63, 1<<64 - 1} {
		if got, want := firstFrom(d, at), d.Id; got != want {
			t.Errorf("V10: a consumer at %d gets offset %d first, want %d", at, got, want)
		}
		d.Id++
	}
}

// firstFrom subscribes at an offset, publishes a message, and returns the offset
// of the first that the node sends; a client may leave out what it did not ask
// for.
func firstFrom(d *rig.TrackingNode, at uint64) uint64 {
	d.T.Helper()
	conn := rig.Dial(d.T, d.Node)
	defer conn.Close()
	ctx, cancel := context.WithTimeout(d.T.Context(), rig.UsableWithin)
	defer cancel()
	came := make(chan uint64, 10)
	_, err := conn.Subscribe(ctx, client.ConsumerConfig{
		Stream: "orders", Offset: wire.FromOffset(at), Ended: func(error) {},
		Deliver: func(delivery *client.Delivery) {
			came <- uint64(delivery.Header.BaseOffset)
		},
	})
	if err != nil {
		d.T.Fatal(err)
	}
	rig.PublishOrders(d.T, d.Conn, harness.NewLedger(), 9, 1)
	select {
	case offset := <-came:
		return offset
	case <-ctx.Done():
		d.T.Fatalf("V10: a consumer at %d gets nothing", at)
	}
	panic("unreachable")
}

// A stored offset that retention has overtaken is shown as stale, with the number of missed
// messages. All queries agree about it until the grace period ends. Then it is gone for good.
func TestTracking_stale(t *testing.T) {
	t.Parallel()
	rows := []struct {
		grace string
		stays bool
	}{{"24h", true}, {"0s", false}}
	for _, row := range rows {
		t.Run(row.grace, func(t *testing.T) {
			t.Parallel()
			d := &rig.TrackingNode{T: t, Node: harness.Start(t, "MILLRACE_TRACKING__GRACE="+row.grace)}
			d.Conn = rig.Dial(t, d.Node)
			t.Cleanup(func() { d.Conn.Close() })
			err := d.Conn.Create(t.Context(), "orders", map[string]string{"max-length-bytes": "100000", "stream-max-segment-size-bytes": "65536"})
			if err != nil {
				t.Fatal(err)
			}
			d.Publish()
			mustStore(d, "slow", 10)
			for range 8 {
				d.Publish()
			}
			d.Until("the reader is overtaken", func(s *admin.Stream) bool { return s.FirstOffset > 11 })
			publishUntilRolled(d)
			if !row.stays {
				d.Conn.Close() // it has stored the name, and so keeps it in use
				d.Conn = rig.Dial(t, d.Node)
				d.Until("the offset is evicted", func(s *admin.Stream) bool {
					publishUntilRolled(d)
					return s.StoredOffsets == 0
				})
			}
			check := func(when string) {
				t.Helper()
				if !row.stays {
					wantNothing(d, when, "slow")
					return
				}
				wantStored(d, when, "slow", 10)
				var r admin.TrackingEntry
				runCommand(d, &r, "tracking", "get", "orders", "slow", "-o", "json")
				if !r.Stale || r.Expired == 0 || *r.Lag+r.Expired != d.Id-1-10 {
					t.Errorf("%s: shown as %+v with a lag of %d, want stale, %d", when, r, *r.Lag, d.Id-1-10)
				}
			}
			check("rolled")
			killAndRestart(d)
			check("killed")
			publishUntilRolled(d)
			check("rolled again")
		})
	}
}

// publishUntilRolled publishes until a snapshot was taken after the call.
func publishUntilRolled(d *rig.TrackingNode) {
	d.T.Helper()
	newest := func() string {
		var list []admin.Segment
		runCommand(d, &list, "segment", "list", "orders", "-o", "json")
		return list[len(list)-1].File
	}
	before := newest()
	for deadline := time.Now().Add(rig.UsableWithin); newest() == before; {
		d.Publish()
		if time.Now().After(deadline) {
			d.T.Fatal("the log does not roll")
		}
	}
}
