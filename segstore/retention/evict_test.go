package retention

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

func TestPlanEviction(t *testing.T) {
	// Each unit has ten offsets, and the given MiB.
	cached := func(saved chunk.Offset, units ...int64) Cached {
		c := Cached{Saved: saved}
		for i, size := range units {
			c.Segments = append(c.Segments, manifest.Summary{UnitStart: true, NextOffset: chunk.Offset(10*i + 10), Size: size << 20, UserBytes: size << 20})
		}
		return c
	}
	for name, c := range map[string]struct {
		logs []Cached
		mib  int64
		want []chunk.Offset
	}{
		"nothing is needed":            {[]Cached{cached(99, 5, 5)}, 0, []chunk.Offset{0}},
		"the largest log first":        {[]Cached{cached(99, 4, 4), cached(99, 5, 5, 5)}, 10, []chunk.Offset{0, 20}},
		"until another one is larger":  {[]Cached{cached(99, 4, 4), cached(99, 5, 5, 5)}, 11, []chunk.Offset{10, 20}},
		"an unsaved unit frees none":   {[]Cached{cached(99, 4, 4), cached(9, 5, 5, 5)}, 3, []chunk.Offset{10, 10}},
		"only the needed units end":    {[]Cached{cached(99, 4), cached(99, 5)}, 3, []chunk.Offset{0, 10}},
		"a small open unit never ends": {[]Cached{cached(99, 4, 0), {}}, 99, []chunk.Offset{10, 0}},
	} {
		if got := PlanEviction(c.logs, c.mib<<20); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}
