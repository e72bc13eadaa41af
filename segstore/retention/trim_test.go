package retention

import (
	"math"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// trimmable has units that begin at offsets 0, 20 and 30. Their last messages were written
// at 1500, 2000 and 4000.
func trimmable() *RetainInput {
	in := &RetainInput{Commit: 50, Durable: 50, Segments: logOf(
		seg{10, 1000, true, false}, seg{10, 1500, false, true},
		seg{10, 2000, true, true}, seg{0, 0, false, true},
		seg{10, 4000, true, true})}
	var next chunk.Offset
	for i := range in.Segments {
		s := &in.Segments[i]
		s.BaseOffset = next
		s.Records = uint64(s.UserBytes)
		next += chunk.Offset(s.Records)
		s.NextOffset = next
	}
	return in
}

func TestTrim_keepsTheNamedPlace(t *testing.T) {
	const never = math.MaxInt64
	for _, c := range []struct {
		offset chunk.Offset
		time   chunk.Timestamp
		first  chunk.Offset
	}{
		{0, never, 0}, {10, never, 0}, {19, never, 0}, {20, never, 20}, {29, never, 20}, {30, never, 30}, {40, never, 30},
		{40, -1, 0}, {40, 1500, 0}, {40, 1501, 20}, {40, 2000, 20}, {40, 2001, 30}, {25, 2001, 20},
	} {
		in, n := trimmable(), 0
		in.Policy.Trim, n = TrimUnits(Units(in), c.offset, c.time)
		if first := in.Segments[Retain(in)].BaseOffset; first != c.first {
			t.Errorf("before offset %d and time %d: the log starts at %d, want %d", c.offset, c.time, first, c.first)
		}
		for i, u := range Units(in) {
			if u.Goes() != (i < n) {
				t.Errorf("before offset %d and time %d: %d units should go, but unit %d is %+v", c.offset, c.time, n, i, u)
			}
		}
	}
}

func TestTrim_besideOtherRules(t *testing.T) {
	for _, c := range []struct {
		name     string
		policy   Policy
		commit   chunk.LSN
		segments int
	}{
		{"offsets were given out again", Policy{Trim: Trim{1000, 1500}}, 50, 2},
		{"the newest unit stays", Policy{Trim: Trim{1000, 9000}}, 50, 4},
		{"the next snapshot is not committed", Policy{Trim: Trim{30, 2000}}, 41, 2},
		{"a limit deletes more", Policy{Trim: Trim{20, 1500}, BytesMax: 10}, 50, 4},
		{"a limit deletes less", Policy{Trim: Trim{30, 2000}, BytesMax: 20}, 50, 4},
	} {
		in := trimmable()
		in.Policy = c.policy
		in.Commit = c.commit
		if got := Retain(in); got != c.segments {
			t.Errorf("%s: %d segments go, want %d", c.name, got, c.segments)
		}
	}
}
