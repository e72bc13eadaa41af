package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Trim names the oldest messages of a log, which an operator has deleted. The zero Trim
// names none.
//
// An offset alone would not be safe. A log that was restored from an old copy gives its
// offsets out again, and the new messages must stay. They are younger than Newest.
type Trim struct {
	Before chunk.Offset    // the first offset that stays
	Newest chunk.Timestamp // of the last message that goes
}

// TrimUnits returns the Trim that deletes as many retention units as possible, and their number. It keeps
// the newest unit, and every message from the given offset or time on.
func TrimUnits(units []Unit, offset chunk.Offset, time chunk.Timestamp) (trim Trim, n int) {
	for i := range len(units) - 1 {
		u := &units[i]
		if u.Records == 0 {
			continue
		}
		if u.NextOffset > offset || u.LastTimestamp >= time {
			break
		}
		trim = Trim{u.NextOffset, max(trim.Newest, u.LastTimestamp)}
		n = i + 1
	}
	return trim, n
}

// trimmed returns the number of units that the policy's Trim deletes.
func trimmed(in *RetainInput, starts []int) (n int) {
	trim := in.Policy.Trim
	stays := func(s manifest.Summary) bool {
		return s.NextOffset > trim.Before || s.UserChunks > 0 && s.LastTimestamp > trim.Newest
	}
	for trim.Before > 0 && n+1 < len(starts) && !slices.ContainsFunc(in.Segments[starts[n]:starts[n+1]], stays) {
		n++
	}
	return n
}

// FirstKept returns the first offset from first up to next that the trim does not name. Its binary search begins at the
// trim's last message, because that is usually the only one whose time it needs.
func (t Trim) FirstKept(first, next chunk.Offset, timeAt func(chunk.Offset) (chunk.Timestamp, error)) (chunk.Offset, error) {
	low := first
	end := min(t.Before, next)
	for probe := end - 1; low < end; probe = low + (end-low)/2 {
		switch at, err := timeAt(probe); {
		case err != nil:
			return end, err
		case at > t.Newest:
			end = probe
		default:
			low = probe + 1
		}
	}
	return low, nil
}
