package chunk

import (
	"encoding/binary"
	"errors"
	"math"
)

// OffsetMax stands for no limit.
const OffsetMax Offset = math.MaxUint64

// The two ways in which a copy of a cleaned log can go wrong.
var (
	// ErrTombstonePurged means that a copy may hold a value whose tombstone it can't get, so a deleted key would return.
	ErrTombstonePurged = errors.New("compaction has removed a tombstone that the copy needs")
	// ErrInconsistent means that a copy ends before a horizon, so it may lack keys that nobody deleted.
	ErrInconsistent = errors.New("the copy ends before the messages that replace those which compaction has removed")
)

// Cleaned sums up what cleaners have done to consecutive chunks. The zero value is that of no chunks.
//
// Replicas clean without telling each other, and a copy may take its chunks from before and after a round. So every
// copy checks itself by two rules: a follower, a repair, a backup, a restore and a mirror. Take this log:
//
//	offset    0    1    2   | 3       4   | 5
//	written   a=1  b=1  c=1 | b=null  d=1 | a=2
//	cleaned   -    -    c=1 | -       d=1 | a=2     horizon 6; the second chunk has the purge offset 4
//
// A copy that took the first chunk as written must not take the second as cleaned, or it would keep b=1 for ever.
// Admits refuses that. A copy of the first two cleaned chunks has no value for a, although nobody deleted that key.
// Consistent is false for it.
type Cleaned struct {
	// These are the highest among the chunks; see Thin.
	Horizon, Purge Offset
	Since          Timestamp
	// unclean is OffsetMax less the clean offset, so that the zero value has no limit.
	unclean Offset
}

// CleanedLength is the size of an encoded Cleaned.
const CleanedLength = 32

// Clean returns the clean offset: no message below it replaces one of the chunks' messages.
func (c Cleaned) Clean() Offset { return OffsetMax - c.unclean }

// Add counts a user chunk, by its start and its Records. A chunk that is not thinned is clean only up to its start.
func (c *Cleaned) Add(start Offset, records uint32, t Thin) {
	more := Cleaned{Horizon: t.Horizon, Purge: t.Purge, Since: t.Since}
	if t.Removed < records {
		more.unclean = OffsetMax - max(t.Horizon, start)
	}
	c.Merge(more)
}

// Merge counts other chunks too.
func (c *Cleaned) Merge(other Cleaned) {
	c.Horizon = max(c.Horizon, other.Horizon)
	c.Purge = max(c.Purge, other.Purge)
	c.Since = max(c.Since, other.Since)
	c.unclean = max(c.unclean, other.unclean)
}

// Admits reports whether a copy that ends at next may take a chunk with that purge offset. The copy then either got
// the expired tombstones, or lacks the values that they deleted.
func (c Cleaned) Admits(next, purge Offset) bool { return purge <= max(next, c.Clean()) }

// Consistent reports whether a copy that ends at next has the last value of every key, as of that offset.
func (c Cleaned) Consistent(next Offset) bool { return next >= c.Horizon }

// AppendTo encodes the clean offset, the horizon, the purge offset and Since, in 8 bytes each.
func (c Cleaned) AppendTo(b []byte) []byte {
	for _, v := range [...]uint64{uint64(c.Clean()), uint64(c.Horizon), uint64(c.Purge), uint64(c.Since)} {
		b = binary.BigEndian.AppendUint64(b, v)
	}
	return b
}

// ReadCleaned reverses AppendTo. b must have CleanedLength bytes.
func ReadCleaned(b []byte) Cleaned {
	be := binary.BigEndian
	return Cleaned{
		unclean: OffsetMax - Offset(be.Uint64(b)), Horizon: Offset(be.Uint64(b[8:])),
		Purge: Offset(be.Uint64(b[16:])), Since: Timestamp(be.Uint64(b[24:])),
	}
}
