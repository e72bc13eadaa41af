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

// A second restore of one state continues above all that was published after the first.
func TestHoles_skipRisesWithTheTime(t *testing.T) {
	const now, year = holeClockStart + 6e10, 365 * 86_400_000
	recent, _ := Holes{}.Skip(900, 0, now-1000)
	for name, row := range map[string]struct {
		list        Holes
		next, shown Offset
		at          Timestamp
	}{
		"an empty stream":             {at: now},
		"just after another hole":     {list: recent, next: recent.End() + 5, at: now},
		"a copy that lags behind one": {list: recent, next: 800, at: now},
		"a clock that is behind":      {list: recent, next: 900, at: now - year},
		"a high initial offset":       {next: 1.8e15, at: now},
		"a source that was far ahead": {next: 900, shown: 1.8e15, at: now},
		"in sixty years":              {next: 900, at: now + 60*year},
	} {
		first, _ := row.list.Skip(row.next, row.shown, row.at)
		second, ok := row.list.Skip(row.next, row.shown, row.at+1000)
		rises := first.End() > max(row.next, row.shown, row.list.End()) && second.End() >= first.End()+4e6
		if !ok || !rises || second.End() >= 1<<53 || second.Check() != nil || second[len(second)-1].From != row.next {
			t.Errorf("%s: %v, and a second later %v", name, first, second)
		}
	}
	for _, wrong := range []Timestamp{-1, 0, now + 500*year, 1<<63 - 1} {
		if got, _ := recent.Skip(900, 0, wrong); got.End() <= recent.End() || got.End() >= 1<<53 {
			t.Errorf("at %d: %v", wrong, got)
		}
	}
}
