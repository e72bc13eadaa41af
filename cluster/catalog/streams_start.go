package catalog

import (
	"cmp"

	"github.com/millrace/millrace/segstore/chunk"
)

// A deletion names an exact offset, but a log frees only whole units. So the catalog keeps that offset as the stream's
// start, and every reader skips what lies below it:
//
//	freed units │ deleted, but still on disk │ readable
//	            ╰ the log's first offset     ╰ Stream.Start
//
// DeleteRecords and trims each have a start, because a standby follows only the first: a trim may be a mistake.

// Starts are the two starts of a stream. A zero one deletes nothing.
type Starts struct {
	Kafka  Trim       `json:"kafka,omitzero"`
	Trim   Trim       `json:"trim,omitzero"`
	Raised StartTimes `json:"raised,omitzero"`
}

// StartTimes say when each start was last raised, so that a restore up to an earlier time can undo that. Zero is unknown.
type StartTimes struct {
	Kafka chunk.Timestamp `json:"kafka,omitempty"`
	Trim  chunk.Timestamp `json:"trim,omitempty"`
}

// Higher returns the start that deletes more.
func (s Starts) Higher() Trim {
	if s.Trim.exceeds(s.Kafka) {
		return s.Trim
	}
	return s.Kafka
}

// Starts returns where DeleteRecords and trims have made the stream begin.
func (s *Stream) Starts() Starts {
	return Starts{Kafka: s.KafkaStart, Trim: s.TrimStart, Raised: s.StartsRaised}
}

// WithStarts returns a copy of the stream that has other starts.
func (s Stream) WithStarts(starts Starts) *Stream {
	s.KafkaStart = starts.Kafka
	s.TrimStart = starts.Trim
	s.StartsRaised = starts.Raised
	return &s
}

// Start names the messages that no reader gets, although their unit may still be on disk.
func (s *Stream) Start() Trim { return s.Starts().Higher() }

// SkipDeleted returns the first offset from a given one on that is not deleted. storedSince returns the first offset that
// the log has stored at a time or later, or else the log's end.
//
// The start hides no record that is younger than the last one that it was meant for. A log that returns from an old copy
// gives its offsets out again, and those new records must stay visible.
func (s *Stream) SkipDeleted(offset chunk.Offset, storedSince func(chunk.Timestamp) (chunk.Offset, error)) (chunk.Offset, error) {
	start := s.Start()
	if start.Before <= offset {
		return offset, nil
	}
	younger, err := storedSince(start.Newest + 1)
	return max(offset, min(start.Before, younger)), err
}

// SkipIn is SkipDeleted within one chunk. It returns the chunk's end if all its messages are deleted.
func (t Trim) SkipIn(h *chunk.Header) chunk.Offset {
	if h.Timestamp > t.Newest {
		return h.BaseOffset
	}
	return min(max(t.Before, h.BaseOffset), h.Next())
}

// RaiseStarts records an exact trim, or gives a copy the starts of its original. Neither a start nor a trim ever falls.
type RaiseStarts struct {
	Stream chunk.Incarnation `json:"stream"`
	Starts Starts            `json:"starts"`
	// Units names the whole units below the higher start, which leave the disk. It is zero if there are none.
	Units Trim `json:"units,omitzero"`
}

func (*RaiseStarts) kind() string { return "stream.raise-starts" }

func (c *RaiseStarts) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r != nil {
		return singleResult(r)
	}
	if start := max(c.Starts.Kafka.Before, c.Starts.Trim.Before); c.Units.Before > start {
		return singleResult(refuse(ErrBadArgument, "a trim before offset %d would delete more than the start %d", c.Units.Before, start))
	}
	raisesKafka := s.KafkaStart.raise(c.Starts.Kafka)
	if raisesKafka {
		s.StartsRaised.Kafka = cmp.Or(c.Starts.Raised.Kafka, e.at)
	}
	raisesTrim := s.TrimStart.raise(c.Starts.Trim)
	if raisesTrim {
		s.StartsRaised.Trim = cmp.Or(c.Starts.Raised.Trim, e.at)
	}
	if frees := s.Trim.raise(c.Units); frees || raisesKafka || raisesTrim {
		e.putStream(s)
	}
	return singleResult(nil)
}

// raise replaces a trim by one that goes further, and reports whether it has.
func (t *Trim) raise(to Trim) bool {
	rises := to.Before > 0 && to.exceeds(*t)
	if rises {
		*t = to
	}
	return rises
}

// raisedStarts records a trim. A restore deletes nothing, and a feed repeats DeleteRecords too often for the audit log.
func (a *auditor) raisedStarts(c *RaiseStarts) {
	if s, ok := a.before.Incarnation(c.Stream); ok && !s.Restoring() && c.Starts.Trim.Before > 0 {
		a.trimmed(c.Stream, c.Starts.Trim)
	}
}
