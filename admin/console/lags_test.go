package console

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// fakeSource is a stream without holes, unless holes is set.
type fakeSource struct {
	next    chunk.Offset
	holes   uint64
	offsets map[string]chunk.Offset
	stuck   bool
	asked   int
}

func (f *fakeSource) Count(from, to chunk.Offset) uint64 { return uint64(to-from) - f.holes }

func (f *fakeSource) Stats() replication.Stats {
	return replication.Stats{Commit: chunk.LSN(f.next), Next: f.next, PendingOffsets: len(f.offsets)}
}

func (f *fakeSource) BeginTracked(answer func(*replication.Tracked, error)) {
	if f.asked++; f.stuck {
		return
	}
	var tracked replication.Tracked
	for reference, offset := range f.offsets {
		tracked.Offsets = append(tracked.Offsets, tracking.Reference{Ref: reference, Offset: offset})
	}
	answer(&tracked, nil)
}

// lagRig runs one round for each point of the shortest span.
type lagRig struct {
	lagRecorder
	led map[chunk.Incarnation]lagSource
	now int64
}

func (r *lagRig) run(rounds int) {
	for range rounds {
		r.now += spans[0].Step
		r.round(time.Unix(r.now, 0), r.led)
	}
}

func (r *lagRig) want(t *testing.T, reference string, want ...float32) {
	t.Helper()
	var got []float32
	for _, p := range r.history(consumerKey{1, reference}, spans[0], r.now) {
		got = append(got, p.Value)
	}
	if !slices.Equal(got, want) {
		t.Errorf("%q has %v, want %v", reference, got, want)
	}
}

func TestLags_recordedWithoutAViewer(t *testing.T) {
	s, unread := &fakeSource{next: 10, offsets: map[string]chunk.Offset{"slow": 1, "fast": 9, "ahead": 1<<64 - 1}}, &fakeSource{next: 5}
	r := lagRig{led: map[chunk.Incarnation]lagSource{1: s, 2: unread}}
	r.run(3)
	s.next = 20
	r.run(2)
	if s.asked != 2 || unread.asked != 0 {
		t.Errorf("the replicas were asked %d and %d times", s.asked, unread.asked)
	}
	r.want(t, "slow", 8, 8, 8, 18)
	r.want(t, "fast", 0, 0, 0, 10)
	r.want(t, "ahead", 0, 0, 0, 0)
	r.want(t, "", 8, 8, 8, 18)

	s.next, s.holes, s.offsets = 1020, 1000, map[string]chunk.Offset{"slow": 2}
	r.run(2)
	r.want(t, "fast")
	s.next, s.stuck = 1021, true
	r.run(5)
	if r.want(t, "slow", 8, 8, 8, 18, 18, 17, 17); s.asked != 4 {
		t.Errorf("a stuck replica was asked %d times", s.asked-3)
	}
	delete(r.led, 1)
	r.run(1)
	r.want(t, "slow")
}

// A bounded number of consumers have a history, and only a much larger lag displaces one. One round
// asks a bounded number of streams.
func TestLags_bounded(t *testing.T) {
	s := &fakeSource{next: 1000, offsets: map[string]chunk.Offset{"level": 999}}
	for i := range consumersMax {
		s.offsets[fmt.Sprint(i)] = 899
	}
	r := lagRig{led: map[chunk.Incarnation]lagSource{1: s}}
	r.run(2)
	s.next, s.offsets["similar"], s.offsets["late"] = 1001, 880, 0
	r.run(2)
	r.want(t, "late", 1000)
	if r.consumers[consumerKey{1, "similar"}] != nil {
		t.Error("a consumer with a similar lag has pushed out a history")
	}
	for range 2 {
		r.want(t, "level")
		r.run(1)
	}
	if r.want(t, "level", 1); len(r.consumers) != consumersMax {
		t.Errorf("%d consumers are recorded", len(r.consumers))
	}

	for id := range chunk.Incarnation(2 * looksMax) {
		r.led[id] = &fakeSource{next: 1, offsets: map[string]chunk.Offset{"a": 0}}
	}
	for _, want := range []int{looksMax, 2 * looksMax} {
		r.run(1)
		asked := 0
		for source := range maps.Values(r.led) {
			asked += source.(*fakeSource).asked
		}
		if asked != want {
			t.Errorf("%d streams were asked, want %d", asked, want)
		}
	}
}
