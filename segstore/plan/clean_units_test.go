package plan

import (
	"testing"

	"github.com/millrace/millrace/segstore/manifest"
)

// The end of a unit must not swallow the start of the next one, or a size limit would find no unit to delete.
func TestSegmentsToThin_keepsUnitsForASizeLimit(t *testing.T) {
	segments := []manifest.Summary{{UnitStart: true, UserBytes: 2}, {UserBytes: 90}, {UnitStart: true, UserBytes: 2}, {UserBytes: 90}}
	for from, want := range []int{2, 1} {
		rest := segments[from:]
		if got := SegmentsToThin(&ThinningInput{Segments: rest, Kept: func(i int) int64 { return rest[i].UserBytes }, SegmentBytes: 100, FreeBytes: 1 << 30}); got != want {
			t.Errorf("a thinning from segment %d takes %d, want %d", from, got, want)
		}
	}
}
