package chunk

import (
	"errors"
	"slices"
	"testing"
)

// A new hole ends at a round offset, far beyond all offsets that clients may have seen. The list of
// holes is bounded.
func TestHoles_leave(t *testing.T) {
	first := Holes{{900, 1e12}}
	for name, row := range map[string]struct {
		list        Holes
		next, shown Offset
		want        Holes
	}{
		"an empty stream":             {nil, 0, 0, Holes{{0, 1e12}}},
		"just enough margin":          {nil, 9e11, 0, Holes{{9e11, 1e12}}},
		"too little margin":           {nil, 900, 9e11 + 1, Holes{{900, 2e12}}},
		"a second one":                {first, 1e12 + 5, 0, Holes{{900, 1e12}, {1e12 + 5, 2e12}}},
		"no message since the first":  {first, 900, 0, Holes{{900, 2e12}}},
		"a copy that lags behind one": {first, 800, 0, Holes{{800, 2e12}}},
	} {
		if got, ok := row.list.Leave(row.next, row.shown); !ok || !slices.Equal(got, row.want) || first[0] != (Hole{900, 1e12}) {
			t.Errorf("%s: %v, want %v", name, got, row.want)
		}
	}
	if _, ok := first.Leave(CopiedOffsetMax-1, 0); ok {
		t.Error("a hole ends beyond the highest offset")
	}
	var many Holes
	for range HolesMax + 1 {
		many, _ = many.Leave(many.End()+1, 0)
	}
	if err := many.Check(); err != nil || many[0].To != 2e12 {
		t.Errorf("a full list begins with %v: %v", many[0], err)
	}
}

func TestHoles_check(t *testing.T) {
	for _, bad := range []Holes{{{5, 5}}, {{6, 5}}, {{0, CopiedOffsetMax + 1}}, {{0, 9}, {8, 12}}, make(Holes, HolesMax+1)} {
		if err := bad.Check(); !errors.Is(err, ErrMalformed) {
			t.Errorf("%v: %v", bad, err)
		}
	}
}
