package cli

import (
	"math"
	"testing"

	"github.com/millrace/millrace/admin"
)

// An older leader sends no count, so the offsets give an upper bound.
func TestSkipped_withAnOlderLeader(t *testing.T) {
	for want, moves := range map[skipped][]admin.MovedOffset{
		{}:                     {{Before: new(uint64(5)), Value: 2}, {Removed: true}},
		{2, false}:             {{Value: 9, Skipped: new(uint64(2))}},
		{6, true}:              {{Value: 9, Skipped: new(uint64(2))}, {Before: new(uint64(5)), Value: 9}},
		{1, true}:              {{FromStart: true}},
		{math.MaxUint64, true}: {{Value: math.MaxUint64}, {Value: 1}},
	} {
		var got skipped
		for _, m := range moves {
			got.add(&offsetMove{MovedOffset: m})
		}
		if got != want {
			t.Errorf("%+v: got %+v, want %+v", moves, got, want)
		}
	}
}
