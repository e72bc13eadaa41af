package tracking

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestPosition_table(t *testing.T) {
	const (
		anyStart = "none AtStart 0 2 19"
		highest  = "18446744073709551615"
	)
	values := map[string]chunk.Offset{"AtStart": AtStart, "0": 0, "2": 2, "7": 7, "19": 19, "highest": math.MaxUint64}
	goesOn := func(stored chunk.Offset, known bool) string {
		if !known {
			return "-"
		}
		return fmt.Sprint(After(stored))
	}
	for _, row := range []struct {
		offset, starts     string
		needsStart         bool
		tracked, untracked string // WithStart, WithFirst and Span
	}{
		{"7", anyStart, false, "8 8 8..8", "8 8 8..8"},
		{"AtStart", anyStart, false, "0 0 0..0", "0 0 0..0"},
		{"highest", anyStart, false, highest + " " + highest + " " + highest + ".." + highest, highest + " " + highest + " " + highest + ".." + highest},
		{"0", "none 0", true, "1 1 1..1", "1 1 1..1"},
		{"0", "AtStart", true, "0 1 0..1", "1 1 1..1"},
		{"0", "2", true, "3 1 1..3", "1 1 1..1"},
		{"0", "19", true, "20 1 1..20", "1 1 1..1"},
		{"none", "none", true, "- - -", "- - -"},
		{"none", "AtStart", true, "0 0 0..0", "- - -"},
		{"none", "0", true, "1 - 1..1", "- - -"},
		{"none", "2", true, "3 - 3..3", "- - -"},
		{"none", "19", true, "20 - 20..20", "- - -"},
	} {
		for start := range strings.FieldsSeq(row.starts) {
			for _, untracked := range []bool{false, true} {
				p := Position{Untracked: untracked}
				p.Offset, p.Stored = values[row.offset]
				p.Start, p.Remembered = values[start]
				span := "-"
				if earliest, latest, known := p.Span(); known {
					span = fmt.Sprint(earliest, "..", latest)
				}
				if next, known := p.Next(); known == (span == "-") || known && fmt.Sprint(next) != goesOn(p.WithStart()) {
					t.Errorf("%+v: the lag counts from %d (%v)", p, next, known)
				}
				want := row.tracked
				if untracked {
					want = row.untracked
				}
				if got := goesOn(p.WithStart()) + " " + goesOn(p.WithFirst()) + " " + span; got != want || p.NeedsStart() != row.needsStart {
					t.Errorf("offset %s, start %s, untracked %v: got %q and %v, want %q and %v", row.offset, start, untracked, got, p.NeedsStart(), want, row.needsStart)
				}
			}
		}
	}
}

// The consumer stores its first offset between the two queries, which deletes its start.
func TestQueryPosition_duringAStore(t *testing.T) {
	held := map[string]chunk.Offset{StartName("app"): 4}
	p, err := QueryPosition(func(name string) (chunk.Offset, bool, error) {
		value, ok := held[name]
		held = map[string]chunk.Offset{"app": 7}
		return value, ok, nil
	}, "app", false)
	if stored, known := p.WithStart(); stored != 7 || !known || err != nil {
		t.Errorf("got %+v, %v", p, err)
	}
}

func TestQueryPosition_failsIfEitherQueryFails(t *testing.T) {
	failure := errors.New("no leader")
	for _, failing := range []string{"app", StartName("app")} {
		p, err := QueryPosition(func(name string) (chunk.Offset, bool, error) {
			if name == failing {
				return 0, false, failure
			}
			return 4, true, nil
		}, "app", false)
		if p != (Position{}) || !errors.Is(err, failure) {
			t.Errorf("%q fails: got %+v, %v", failing, p, err)
		}
	}
}
