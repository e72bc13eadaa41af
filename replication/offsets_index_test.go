package replication

import (
	"fmt"
	"slices"
	"testing"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// wantIndexed takes 0 for the epoch of a replica that does not lead.
func (f *fixture) wantIndexed(name string, want bool, epoch chunk.Epoch) {
	f.t.Helper()
	var led protocol.Leaderships
	if epoch > 0 {
		led = led.With(f.stream.Incarnation, epoch, +1)
	}
	streams, covers := f.node.StreamsWithOffset(name)
	if got := slices.Contains(streams, f.stream.Incarnation); got != want || covers != led {
		f.t.Errorf("%q is indexed: %t, under %x; want %t under %x", name, got, covers, want, led)
	}
}

func (f *fixture) mustChange(change TrackingChange) {
	f.t.Helper()
	_, err := f.change(change)
	f.must(err)
}

func TestOffsetIndex_followsTheLeader(t *testing.T) {
	c, l := committedAt10(t)
	l.must(l.replica.StoreOffset("stored", 3))
	l.wantIndexed("stored", true, 1) // at once, because a query already returns it
	l.mustChange(TrackingChange{Reference: tracking.StartName("started"), Offset: 4})
	for _, name := range []string{"g", "stored", "started"} {
		l.wantIndexed(name, true, 1)
	}
	l.wantIndexed("none", false, 1)
	l.mustChange(TrackingChange{Reference: "stored", Offset: 5}) // commits it, so the election can do without n1
	c.agree(l, "n2", "n3")

	l.fence(2) // n1 must not run, because a paced delta could give it the longest log
	next := c.lead(2, "n2", "n3")
	for _, name := range []string{"g", "stored", "started"} {
		next.wantIndexed(name, true, 2)
		l.wantIndexed(name, false, 0)
	}
}

func TestOffsetIndex_dropsDeletedNames(t *testing.T) {
	_, l := committedAt10(t)
	for i := range 3 {
		l.mustChange(TrackingChange{Reference: fmt.Sprint("old-", i), Offset: 1})
		l.mustChange(TrackingChange{Reference: fmt.Sprint("old-", i), Forget: true})
	}
	done := make(chan bool)
	l.replica.inbox.call(func(error) {
		l.must(l.replica.StoreOffset("untaken", 3))
		done <- l.replica.pacing.startSegment(plan.RollControl, nil)
	})
	<-done
	l.wantIndexed("old-0", false, 1)
	l.wantIndexed("g", true, 1)
	l.wantIndexed("untaken", true, 1)
}

func TestConfirmsAlone_onlyAsItsOwnMajority(t *testing.T) {
	_, l := committedAt10(t)
	if l.replica.ConfirmsAlone() {
		t.Error("one of three voters confirms alone")
	}
	l = newFixture(t, vfstest.NewMem(), "/data")
	l.lead(1)
	l.commit("g", 1, "")
	if !l.replica.ConfirmsAlone() {
		t.Error("the only voter does not confirm alone")
	}
	if l.fence(2); l.replica.ConfirmsAlone() {
		t.Error("it still does after a fence")
	}
}
