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

func TestOvertaken(t *testing.T) {
	earlier := []Offset{{"advanced", 20, ""}, {"ahead", 29, ""}, {"idle", 5, ""}, {"rewound", 50, ""}, {"deleted", 7, ""}}
	newest := []Offset{{"advanced", 90, ""}, {"ahead", 90, ""}, {"idle", 5, ""}, {"rewound", 10, ""}, {"new", 90, ""}, {"waiting", tracking.AtStart, ""}}
	for _, row := range []struct {
		earlierFirst, first chunk.Offset
		want                []string
	}{
		{0, 0, nil},
		{0, 21, []string{"new"}},
		{0, 30, []string{"advanced", "new"}},
		{25, 30, []string{"advanced", "new"}},
		{30, 30, nil},
	} {
		if got := Overtaken(newest, earlier, row.earlierFirst, row.first); !slices.Equal(got, row.want) {
			t.Errorf("%+v: %v", row, got)
		}
	}
}
