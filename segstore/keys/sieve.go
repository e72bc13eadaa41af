package keys

import (
	"github.com/millrace/millrace/internal/pace"
	"github.com/millrace/millrace/internal/packed"
	"github.com/millrace/millrace/segstore/chunk"
)

// A Sieve thins a round's chunks, oldest first. It removes the replaced messages, and the tombstones that have expired.
//
// A tombstone's time counts from the round that removed its values, and not from its storing. Otherwise a reader could get
// a value just before that round, and find its tombstone gone a moment later. So no round removes both, and a crash or a
// skipped segment can't leave a value without its tombstone.
type Sieve struct {
	Marks   *Marks
	Horizon chunk.Offset
	// Now, ExpiredUpTo and KeepFrom may change between two chunks; see plan.Conditions and plan.CleanInput.
	Now, ExpiredUpTo chunk.Timestamp
	KeepFrom         chunk.Offset
	// Before sums up all earlier chunks, as they were before this round. Thin adds to it.
	Before chunk.Cleaned
	// Number is that of the next message. Thin advances it.
	Number uint64

	thinner packed.Thinner
	yielder pace.Yielder
	// These describe the present chunk.
	expired, hasTombstones bool
	purge                  chunk.Offset
}

// Thin returns what is left of the next chunk. Its data is valid until the next call.
//
// Error: chunk.ErrEntries.
func (s *Sieve) Thin(c *chunk.Content) (chunk.Content, error) {
	// A round that was interrupted before this chunk may have removed its values only a moment ago.
	interrupted := s.Before.Horizon > c.Thin.Horizon
	s.Before.Add(c.Start(), c.Records, c.Thin)
	since := c.Thin.Since
	valuesWereGone := since != 0 && s.Before.Clean() >= c.Next()
	valuesWereGone = valuesWereGone && !interrupted
	if !valuesWereGone {
		since = s.Now
	}
	s.expired = valuesWereGone && since <= s.ExpiredUpTo
	s.hasTombstones = false
	s.purge = c.Thin.Purge
	if s.thinner.Whole == nil {
		s.thinner.Whole = s.whole
		s.thinner.Worked = s.yielder.Worked
	}
	out, err := s.thinner.Thin(c, s.keeps)
	s.yielder.Worked(len(c.Data))
	out.Thin = chunk.Thin{Horizon: s.Horizon, Purge: s.purge, Removed: out.Thin.Removed}
	if s.hasTombstones {
		out.Thin.Since = since
	}
	return out, err
}

// whole decides for an entry by the marks alone, if it can. That saves decompressing it.
func (s *Sieve) whole(messages uint32) (keep, decided bool) {
	end := s.Number + uint64(messages)
	replaced, tombstones := s.Marks.count(s.Number, end)
	keep = replaced == 0 && tombstones == 0
	if !keep && replaced < uint64(messages) {
		return false, false
	}
	s.Number = end
	return keep, true
}

func (s *Sieve) keeps(m *packed.Message) bool {
	s.yielder.Worked(len(m.Raw))
	number := s.Number
	s.Number += uint64(m.Count)
	// Without the last message, a reader that waits for the end of an idle log would never finish.
	isLast := m.Offset+1 == s.Horizon
	switch {
	case s.Marks.replaced.has(number):
		return false
	case !s.Marks.tombstones.has(number) || isLast || s.Marks.shown.before(m.Key, number):
		return true
	case s.expired && m.Offset < s.KeepFrom:
		s.purge = max(s.purge, m.Offset+1)
		return false
	}
	s.hasTombstones = true
	return true
}
