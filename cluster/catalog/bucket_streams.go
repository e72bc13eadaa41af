package catalog

import (
	"cmp"

	"github.com/millrace/millrace/segstore/chunk"
)

// Stored says what the bucket holds of a stream. It is zero if the stream is not saved.
//
// Invariants: First ≤ Next. The bucket's parts, the objects with the stream's chunks, have had every
// offset between them, and Damaged says what they lack now. No log start passes Next.
type Stored struct {
	// Since is the epoch in which saving began or was last resumed. First and Next never decrease
	// while Since stays the same.
	Since chunk.Epoch `json:"since"`
	// First is where the stream begins. Only its limits and trims raise it.
	First chunk.Offset `json:"first,omitempty"`
	// Next is where the parts end, and Digest the log's running digest there.
	Next   chunk.Offset `json:"next,omitempty"`
	Digest chunk.Digest `json:"digest,omitempty"`
	// Dropped and Totals are the running totals at First and at Next.
	Dropped      Totals            `json:"dropped,omitzero"`
	Totals       Totals            `json:"totals,omitzero"`
	RestorePoint SavedRestorePoint `json:"cut,omitzero"`
	// Halt says why the stream's objects are neither written nor deleted, or is empty.
	Halt string `json:"halt,omitempty"`
	// Damaged is nil while the objects are in order. Use Damage and SetDamage.
	Damaged *BucketDamage `json:"damage,omitempty" since:"6"`
	// Packed is set before the first object with a packed entry is uploaded, and stays set. Restore points repeat it,
	// so that no cluster takes over parts that it can't read.
	Packed bool `json:"packed,omitempty" since:"10"`
	// Generation is that of the parts, and Thinning what the cleaner had done to them.
	Generation Generation `json:"generation,omitzero" since:"11"`
	Thinning   Thinning   `json:"thinning,omitzero" since:"11"`
	// Evicted means that the leader's log starts after First. Read it with Stream.Tiered.
	Evicted bool `json:"evicted,omitempty" since:"11"`
}

// Totals count messages, and their bytes as max-bytes counts them.
type Totals struct {
	Bytes    uint64 `json:"bytes,omitempty"`
	Messages uint64 `json:"messages,omitempty"`
}

// Plus returns the sum.
func (t Totals) Plus(u Totals) Totals { return Totals{t.Bytes + u.Bytes, t.Messages + u.Messages} }

// Minus returns the difference, which is never below 0.
func (t Totals) Minus(u Totals) Totals {
	return Totals{t.Bytes - min(t.Bytes, u.Bytes), t.Messages - min(t.Messages, u.Messages)}
}

// AtMost returns the lower of each count.
func (t Totals) AtMost(u Totals) Totals { return t.Minus(t.Minus(u)) }

// SavedRestorePoint describes the last restore point that is known to be in the bucket. "cut" is its stored name.
type SavedRestorePoint struct {
	Epoch       chunk.Epoch     `json:"epoch"`
	ClockMillis int64           `json:"clock-ms"`
	Time        chunk.Timestamp `json:"time"`
	Next        chunk.Offset    `json:"next,omitempty"`
	// The restore point itself holds the messages from From on, and Remainder counts them.
	From      chunk.Offset `json:"from,omitempty"`
	Remainder Totals       `json:"remainder,omitzero"`
	// Terms is a hash of the stream's name and limits. Sum is a hash of the restore point's whole content,
	// or 0 if the restore point is lost.
	Terms uint64 `json:"terms,omitempty"`
	Sum   uint64 `json:"sum,omitempty"`
}

// Compare orders restore points in the same way as their object keys.
func (c SavedRestorePoint) Compare(d SavedRestorePoint) int {
	return cmp.Or(cmp.Compare(c.Epoch, d.Epoch), cmp.Compare(c.ClockMillis, d.ClockMillis))
}

// Saved reports whether the stream is saved to the bucket.
func (s *Stream) Saved() bool { return s.Stored.Since != 0 }

// Size counts the messages between First and Next.
func (s *Stored) Size() Totals { return s.Totals.Minus(s.Dropped) }

// Held counts the stream's messages in the bucket: those of the parts, and those that only the last
// restore point has.
func (s *Stored) Held() Totals {
	if s.RestorePoint.From != s.Next {
		return s.Size()
	}
	return s.Size().Plus(s.RestorePoint.Remainder)
}

// beginSaving starts to save a stream whose present epoch has no leader yet.
func (s *Stream) beginSaving() {
	s.Stored = Stored{Since: s.Epoch, First: s.Origin.FirstOffset, Next: s.Origin.FirstOffset}
}

// beginEpoch ends the present epoch. The election's requests tell the replicas what the stream is
// now.
func (s *Stream) beginEpoch(epoch chunk.Epoch) {
	s.Preferred = s.place()
	s.Epoch = epoch
	s.Leader = Leader{}
}

// SaveStreams begins to save existing streams to the bucket. Each gets a new epoch, so that a
// leader that has not heard of this can't go on deleting messages that are not uploaded yet.
type SaveStreams struct {
	Cluster string              `json:"cluster"`
	Streams []chunk.Incarnation `json:"streams"`
}

func (*SaveStreams) kind() string { return "streams.save" }

func (c *SaveStreams) apply(e *edit) []Outcome {
	return e.changeBucket(c.Cluster, func(b *Bucket) *Refusal {
		for _, i := range c.Streams {
			if s, r := e.modify(i); r == nil && !s.Saved() && b.Selects(s.Name) {
				s.beginEpoch(s.Epoch + 1)
				s.beginSaving()
				e.putStream(s)
			}
		}
		return nil
	})
}

// StoreStep is what a stream's leader reports. All but Stream and Epoch are optional.
type StoreStep struct {
	Stream       chunk.Incarnation `json:"stream"`
	Epoch        chunk.Epoch       `json:"epoch"`
	Parts        NewParts          `json:"parts,omitzero"`
	RestorePoint SavedRestorePoint `json:"cut,omitzero"`
	// First raises Stored.First, and Dropped are the running totals there.
	First   chunk.Offset `json:"first,omitempty"`
	Dropped Totals       `json:"dropped,omitzero"`
	Halt    string       `json:"halt,omitempty"`
	Packed  bool         `json:"packed,omitempty" since:"10"`
	// Generation is the one that Parts, RestorePoint and Dropped belong to. Switch makes it the stream's, with Thinning.
	Generation Generation `json:"generation,omitzero" since:"11"`
	Switch     bool       `json:"switch,omitempty" since:"11"`
	Thinning   Thinning   `json:"thinning,omitzero" since:"11"`
	Evicted    *bool      `json:"evicted,omitempty" since:"11"`
}

// NewParts says that the bucket has every offset from From up to Next.
type NewParts struct {
	From   chunk.Offset `json:"from,omitempty"`
	Next   chunk.Offset `json:"next"`
	Digest chunk.Digest `json:"digest,omitempty"`
	Totals Totals       `json:"totals,omitzero"`
}

// StoreStreams changes Stored of many streams independently. A late or repeated step lowers nothing.
type StoreStreams struct {
	Streams []StoreStep `json:"streams"`
}

func (*StoreStreams) kind() string { return "streams.store" }

func (c *StoreStreams) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i := range c.Streams {
		step := &c.Streams[i]
		s, r := e.modifySaved(step.Stream, step.Epoch)
		if r == nil {
			r = s.checkGeneration(step)
		}
		if r == nil && step.Parts.From > s.Stored.Next {
			r = refuse(ErrUnsafe, "the parts of %q end at %d, and not at %d", s.Name, s.Stored.Next, step.Parts.From)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		s.Stored.take(step)
		e.putStream(s)
	}
	return out
}

func (s *Stored) take(step *StoreStep) {
	if step.Switch {
		s.switchTo(step)
	}
	if p := &step.Parts; p.Next > s.Next {
		s.Next = p.Next
		s.Digest = p.Digest
		s.Totals = p.Totals
	}
	if step.RestorePoint.Compare(s.RestorePoint) > 0 {
		s.RestorePoint = step.RestorePoint
	}
	if step.First > s.First {
		s.First = step.First
		s.Dropped = step.Dropped.AtMost(s.Totals)
	}
	if s.First >= s.Next { // messages that have expired need no upload
		s.Next = s.First
		s.Dropped = s.Totals
	}
	s.Halt = cmp.Or(s.Halt, step.Halt)
	s.Packed = s.Packed || step.Packed
	assign(&s.Evicted, step.Evicted)
}

// modifySaved is modify for a command of a saved stream's leader.
func (e *edit) modifySaved(i chunk.Incarnation, epoch chunk.Epoch) (*Stream, *Refusal) {
	s, r := e.modify(i)
	if r == nil && (s.Epoch != epoch || !s.Saved()) {
		r = refuse(ErrStaleEpoch, "stream %q is not saved in epoch %d", s.Name, epoch)
	}
	return s, r
}

// ResumeStream replaces Stored by what the stream's leader has found in the bucket, and begins a new epoch.
type ResumeStream struct {
	Stream chunk.Incarnation `json:"stream"`
	Epoch  chunk.Epoch       `json:"epoch"`
	// First and Next are those of the Stored that the leader has seen.
	First chunk.Offset `json:"first,omitempty"`
	Next  chunk.Offset `json:"next,omitempty"`
	// Stored.Since is the new epoch. It is higher than that of every restore point in the bucket.
	Stored Stored `json:"stored"`
}

func (*ResumeStream) kind() string { return "stream.resume" }

func (c *ResumeStream) apply(e *edit) []Outcome {
	s, r := e.modifySaved(c.Stream, c.Epoch)
	switch {
	case r != nil:
		return singleResult(r)
	case s.Stored.First != c.First || s.Stored.Next != c.Next:
		return singleResult(refuse(ErrStaleVersion, "stream %q has changed since it was compared with the bucket", s.Name))
	case c.Stored.Since <= s.Epoch || c.Stored.First > c.Stored.Next:
		return singleResult(refuse(ErrBadArgument, "stream %q needs a new epoch, and offsets in order", s.Name))
	}
	s.beginEpoch(c.Stored.Since)
	old := s.Stored
	s.Stored = c.Stored
	// The leader compares only keys, which don't show these.
	s.Stored.Packed = old.Packed
	s.Stored.Generation = old.Generation
	s.Stored.Thinning = old.Thinning
	s.Stored.Evicted = old.Evicted
	e.putStream(s)
	return singleResult(nil)
}
