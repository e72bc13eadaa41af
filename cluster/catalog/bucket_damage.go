package catalog

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// BucketDamage says what is wrong with a stream's objects in the bucket. It only describes: it stops
// no upload, and lets nothing be deleted. Nobody changes it in place.
type BucketDamage struct {
	// Fault describes the first fault that the operator has not accepted, or is empty.
	Fault string `json:"fault,omitempty"`
	// Next is where the newest missing range ends. A log that starts earlier may have the last copy
	// of some messages, so it evicts nothing.
	Next chunk.Offset `json:"next,omitempty"`
	// Corrupt has the keys of the objects with wrong bytes, which a listing can't show.
	Corrupt []string `json:"corrupt,omitempty"`
	// Accepted are the missing ranges that the operator has accepted as lost. Readers still try
	// them, and skip what they can't read.
	Accepted chunk.Holes `json:"accepted,omitempty"`
}

// DamageEntriesMax bounds a stream's corrupt keys, and its accepted ranges.
const DamageEntriesMax = 1000

// Equal reports whether both records say the same.
func (d BucketDamage) Equal(e BucketDamage) bool {
	return d.Fault == e.Fault && d.Next == e.Next && slices.Equal(d.Corrupt, e.Corrupt) && slices.Equal(d.Accepted, e.Accepted)
}

// Damage returns the zero value for a stream whose objects are in order.
func (s *Stored) Damage() BucketDamage {
	if s.Damaged == nil {
		return BucketDamage{}
	}
	return *s.Damaged
}

// SetDamage replaces the record.
func (s *Stored) SetDamage(d BucketDamage) {
	s.Damaged = &d
	if d.Equal(BucketDamage{}) {
		s.Damaged = nil
	}
}

func (s Stored) equal(t Stored) bool {
	same := s.Damage().Equal(t.Damage())
	s.Damaged = t.Damaged
	return same && s == t
}

// FaultOf describes what is wrong with a stream's objects, or returns "".
func (b *Bucket) FaultOf(s *Stream) string {
	if at := slices.IndexFunc(b.Findings, func(f SweepFinding) bool { return f.Stream == s.Incarnation }); at >= 0 {
		return b.Findings[at].Text
	}
	return s.Stored.Damage().Fault
}

// NoteBucketDamage records what a sweep, a verification or a resume has found.
type NoteBucketDamage struct {
	Stream chunk.Incarnation `json:"stream"`
	// Since, Was and Generation are those of the Stored that the proposer has seen.
	Since  chunk.Epoch  `json:"since"`
	Was    BucketDamage `json:"was,omitzero"`
	Damage BucketDamage `json:"damage,omitzero"`

	Generation Generation `json:"generation,omitzero" since:"11"`
}

func (*NoteBucketDamage) kind() string { return "bucket.damage" }

func (c *NoteBucketDamage) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r != nil {
		return singleResult(r)
	}
	if !s.Saved() || s.Stored.Since != c.Since || s.Stored.Generation != c.Generation || !s.Stored.Damage().Equal(c.Was) {
		return singleResult(refuse(ErrStaleVersion, "stream %q has changed since it was compared with the bucket", s.Name))
	}
	s.Stored.SetDamage(c.Damage)
	e.putStream(s)
	return singleResult(nil)
}
