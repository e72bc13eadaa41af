package archive

import (
	"math"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

func TestLower(t *testing.T) {
	const start = tracking.AtStart
	earlier := []Offset{{"advanced", 20, ""}, {"rewound", 50, ""}, {"reset", 50, ""}, {"begun", start, ""}, {"deleted", 7, ""}, {"parked", math.MaxUint64, ""}}
	newest := []Offset{{"advanced", 90, ""}, {"rewound", 10, ""}, {"reset", start, ""}, {"begun", 90, ""}, {"new", 90, ""}, {"parked", math.MaxUint64, ""}}
	for first, want := range map[chunk.Offset][]chunk.Offset{
		0:  {20, 10, start, start, start, math.MaxUint64},
		30: {29, 10, start, 29, 29, math.MaxUint64},
	} {
		if got := Lower(newest, earlier, first); !slices.EqualFunc(got, want, func(o Offset, w chunk.Offset) bool { return o.Offset == w }) {
			t.Errorf("from offset %d: %v, want %v", first, got, want)
		}
	}
}
