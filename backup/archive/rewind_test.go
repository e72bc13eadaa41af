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
	earlier := []Offset{
		{ConsumerName: "advanced", Offset: 20}, {ConsumerName: "rewound", Offset: 50}, {ConsumerName: "reset", Offset: 50},
		{ConsumerName: "begun", Offset: start}, {ConsumerName: "deleted", Offset: 7}, {ConsumerName: "parked", Offset: math.MaxUint64},
	}
	newest := []Offset{
		{ConsumerName: "advanced", Offset: 90}, {ConsumerName: "rewound", Offset: 10}, {ConsumerName: "reset", Offset: start},
		{ConsumerName: "begun", Offset: 90}, {ConsumerName: "new", Offset: 90}, {ConsumerName: "parked", Offset: math.MaxUint64},
	}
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
	earlier := []Offset{
		{ConsumerName: "advanced", Offset: 20}, {ConsumerName: "ahead", Offset: 29}, {ConsumerName: "idle", Offset: 5},
		{ConsumerName: "rewound", Offset: 50}, {ConsumerName: "deleted", Offset: 7},
	}
	newest := []Offset{
		{ConsumerName: "advanced", Offset: 90}, {ConsumerName: "ahead", Offset: 90}, {ConsumerName: "idle", Offset: 5},
		{ConsumerName: "rewound", Offset: 10}, {ConsumerName: "new", Offset: 90}, {ConsumerName: "waiting", Offset: tracking.AtStart},
	}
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
