package catalog

import (
	"cmp"

	"github.com/millrace/millrace/segstore/chunk"
)

// The cleaner shrinks a log, but the bucket's parts never change. So the leader of a cleaned stream uploads its log again
// from time to time, as a new generation of parts, and the sweep deletes the old one. bucket/FORMAT.md has the rules.

// Generation names one whole copy of a stream in the bucket, by when its upload began. A stream's first one is zero.
type Generation struct {
	Epoch       chunk.Epoch `json:"epoch"`
	ClockMillis int64       `json:"clock-ms"`
}

// Compare orders generations by their age, the oldest first.
func (g Generation) Compare(h Generation) int {
	return cmp.Or(cmp.Compare(g.Epoch, h.Epoch), cmp.Compare(g.ClockMillis, h.ClockMillis))
}

// IsZero reports whether this is the first generation, which has every message as it was published.
func (g Generation) IsZero() bool { return g == Generation{} }

// Thinning says what the cleaner had done to a copy of a stream. It is zero if the copy has no thinned chunk.
type Thinning struct {
	// Clean is the offset below which no message replaces another one of the copy.
	Clean chunk.Offset `json:"clean,omitempty"`
	// Horizon and Purge are the highest ones of its chunks.
	Horizon chunk.Offset `json:"horizon,omitempty"`
	Purge   chunk.Offset `json:"purge,omitempty"`
}

// Exceeds reports whether a copy has been cleaned further than another one.
func (t Thinning) Exceeds(u Thinning) bool {
	return t.Clean > u.Clean || t.Clean == u.Clean && t.Purge > u.Purge
}

// checkGeneration refuses a step whose offsets or totals belong to other parts than the stream's. It also refuses a late
// switch, because the cleaner may have removed the messages that only the old generation has by then.
func (s *Stream) checkGeneration(step *StoreStep) *Refusal {
	stored := &s.Stored
	if !step.Switch {
		if aboutParts := step.Parts.Next != 0 || step.RestorePoint.Epoch != 0 || step.First != 0; aboutParts && step.Generation != stored.Generation {
			return refuse(ErrStaleVersion, "stream %q has another generation in the bucket by now", s.Name)
		}
		return nil
	}
	newer := step.Generation.Compare(stored.Generation) > 0 && step.RestorePoint.Compare(stored.RestorePoint) > 0
	covers := step.Parts.From <= stored.First && step.Parts.Next >= stored.Next
	if !newer || !covers || stored.Halt != "" {
		return refuse(ErrStaleVersion, "stream %q has changed since its new generation was uploaded", s.Name)
	}
	return nil
}

// switchTo makes the step's generation the stream's. Its totals begin at 0, and nothing of it is known to be damaged.
func (s *Stored) switchTo(step *StoreStep) {
	s.Generation = step.Generation
	s.Thinning = step.Thinning
	s.Next = step.Parts.Next
	s.Digest = step.Parts.Digest
	s.Dropped = Totals{}
	s.Totals = step.Parts.Totals
	s.Damaged = nil
}

// Tiered reports whether the bucket has older messages of the stream than its logs.
func (s *Stream) Tiered() bool {
	stored := &s.Stored
	return stored.First < stored.Next && (stored.Evicted || stored.First < s.Origin.FirstOffset)
}

// StaysOnDisk reports whether the local limits must not evict the stream's messages. A reader that went from the parts on
// to a thinned log could get a value, and miss its tombstone.
func (s *Stream) StaysOnDisk() bool {
	return s.Cleaned() || s.WasCleaned || !s.Stored.Generation.IsZero()
}

// HorizonMax returns the offset that no round of the cleaner may pass, or nil. The bucket must get each message
// first, or the states in which that was a key's last value could not be restored. A mirror also stops at CleanBefore.
func (s *Stream) HorizonMax() *chunk.Offset {
	switch {
	case s.Saved() && s.Tiered():
		return new(chunk.Offset(0))
	case !s.Saved() || s.WaitsForFeed():
		return s.CleanBefore()
	}
	return new(s.Stored.Next)
}

// checkNotTiered refuses a change that would start the cleaning of a tiered stream.
func (e *edit) checkNotTiered(after *Stream) *Refusal {
	if before, _ := e.streams.get(after.Incarnation); !after.Cleaned() || before.Cleaned() || !after.Tiered() {
		return nil
	}
	return refuse(ErrUnsafe, "%q can't be compacted, because only the bucket has its older records; restore it to the disks, "+
		"or copy its records to a new topic", after.Name)
}
