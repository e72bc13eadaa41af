package mirror

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// The lost site's other standby was promoted at 900, and this one had 950.
func TestAdopted_aDivergedMirrorPassesItsSource(t *testing.T) {
	source := chunk.Holes{{From: 900, To: 1e12}}
	for _, next := range []chunk.Offset{800, 900, 1e12 + 1} {
		if got := adoptableGaps(nil, source, next); !slices.Equal(got, source) {
			t.Errorf("a mirror that ends at %d gets %v", next, got)
		}
	}
	if got, _ := adoptableGaps(nil, source, 950).Skip(950, 0, 0); len(got) != 1 || got[0].From != 950 || got.End() <= source.End() {
		t.Errorf("its forced promotion leaves %v", got)
	}
}
