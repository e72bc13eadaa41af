package position

import (
	"testing"

	"github.com/millrace/millrace/wire"
)

// The row of Millrace's clients in the table "Where a consumer starts" of docs/reference/compatibility.md.
func TestResume_prefersTheStoredPosition(t *testing.T) {
	for _, start := range []wire.OffsetSpec{{Type: wire.OffsetNext}, {Type: wire.OffsetFirst}, wire.FromOffset(9)} {
		var p Position
		p.Started(start)
		if from, isNew := p.Resume(0, false); from != start || !isNew {
			t.Errorf("a new name that asks for %+v starts at %+v", start, from)
		}
		if from, isNew := p.Resume(4, true); from != wire.FromOffset(4) || isNew {
			t.Errorf("after offset 3, one that asks for %+v starts at %+v", start, from)
		}
	}
}

func TestStorable(t *testing.T) {
	for start, want := range map[uint64]uint64{2: 5, 7: 7, 9: 9, 10: 0} {
		if got, ok := Storable(start, 5, 9); ok != (want > 0) || ok && got != want {
			t.Errorf("%d: got %d, %v", start, got, ok)
		}
	}
}

func TestWithoutCheckpoint(t *testing.T) {
	stored := wire.FromOffset(4)
	for start, want := range map[wire.OffsetSpec]wire.OffsetSpec{
		wire.FromOffset(2): wire.FromOffset(2), wire.FromOffset(9): stored, {Type: wire.OffsetNext}: stored, wire.FromTimestamp(7): wire.FromTimestamp(7),
	} {
		if got := WithoutCheckpoint(start, stored); got != want {
			t.Errorf("%+v: got %+v", start, got)
		}
	}
}
