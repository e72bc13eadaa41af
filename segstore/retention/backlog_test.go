package retention

import (
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

func TestSizes_Backlog(t *testing.T) {
	const gapEnd = 1 << 52
	s := Sizes{
		BytesMax: 1000, UnitBytes: 2000, Gaps: chunk.Holes{{From: 45, To: gapEnd}},
		Segments: []manifest.Summary{
			{BaseOffset: 20, NextOffset: 30, UserBytes: 100, UnitStart: true},
			{BaseOffset: 30, NextOffset: 40, UserBytes: 100},
			{BaseOffset: 40, NextOffset: gapEnd + 5, UserBytes: 500, UnitStart: true},
		},
		Past: &Past{Last: Mark{Offset: 20}, EndBytes: 900},
		Locate: func(chunk.Offset) (Location, bool) {
			return Location{PartStart: Mark{Offset: 10, Bytes: 100}, PartEnd: Mark{Offset: 20, Bytes: 200}}, true
		},
	}
	for from, want := range map[chunk.Offset]Backlog{15: {750, 200}, 20: {700, 300}, 39: {510, 300}, 44: {300, 1500}, 99: {250, 1500}} {
		if got, ok := s.Backlog(from); got != want || !ok {
			t.Errorf("from offset %d: %+v, want %+v", from, got, want)
		}
	}
}
