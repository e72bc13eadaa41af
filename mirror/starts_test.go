package mirror

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A start waits for the other mirrors like the offsets that came with it, also if no offset has changed.
func TestRewindPoint_holdsAStartBack(t *testing.T) {
	l := &rewindPointLog{end: replication.MirrorEnd{RewindPoint: storedOffsets{}}, limit: 4}
	l.restart(0)
	observe := func(before chunk.Offset, second int) {
		l.observeStart(catalog.Trim{Before: before, Newest: 1}, atSecond(second))
	}
	for _, step := range []struct {
		name string
		do   func()
		want chunk.Offset
	}{
		{"a start", func() { observe(10, 2) }, 0},
		{"an earlier watermark", func() { l.pass(1, false) }, 0},
		{"the next start", func() { observe(20, 4) }, 0},
		{"a watermark between them", func() { l.pass(3, false) }, 10},
		{"the same start again", func() { observe(20, 6) }, 10},
		{"a watermark after its first reading", func() { l.pass(5, false) }, 20},
	} {
		if step.do(); l.safeStart.Before != step.want || l.settled() {
			t.Errorf("R6: %s: the start is %d, want %d; settled: %t", step.name, l.safeStart.Before, step.want, l.settled())
		}
	}
}

func TestTail_stepsOnlyOverPurgedRecords(t *testing.T) {
	end := &tail{next: 10, newest: 100}
	for start, want := range map[catalog.Trim]bool{{Before: 50, Newest: 200}: true, {Before: 49, Newest: 200}: false, {Before: 50, Newest: 99}: false, {}: false} {
		if got := end.wasPurged(50, start); got != want {
			t.Errorf("the start %+v covers the offsets up to 50: %t", start, got)
		}
	}
}

func TestOvertakenBy(t *testing.T) {
	end := &replication.MirrorEnd{Offsets: []tracking.StoredOffset{{Name: "past", Offset: 49}, {Name: "rewound", Offset: 60}, {Name: "slow", Offset: 5}}}
	rewinds := []replication.TrackingChange{{Reference: "rewound", Offset: 48}}
	for start, want := range map[chunk.Offset][]string{10: {"rewound", "slow"}, 50: nil} {
		s := &catalog.Stream{Mirror: catalog.Mirror{SteppedTo: 50}, KafkaStart: catalog.Trim{Before: start}}
		if got := overtakenBy(s, end, rewinds); !slices.Equal(got, want) {
			t.Errorf("R6: with the start %d: got %q, want %q", start, got, want)
		}
	}
}
