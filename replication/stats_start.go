package replication

import (
	"cmp"
	"context"
	"errors"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

var errNoTimestamp = errors.New("the message's time is unknown")

// foundStart is the last result of FirstKept. It holds for one opening of the log, because a recovery replaces messages.
type foundStart struct {
	start retention.Trim
	end   chunk.Offset
	run   uint64
	first chunk.Offset
}

// FirstKept returns the first committed offset that a stream's start has not deleted, or else the end. The first call for
// a start reads a time from the disk, or waits for the bucket until ctx ends. Without that time it trusts the offset.
func (r *Replica) FirstKept(ctx context.Context, start retention.Trim) chunk.Offset {
	first := r.First()
	_, next := r.Committed()
	found := foundStart{start: start, end: min(start.Before, next), run: r.counters.runs.Load()}
	if found.end <= first {
		return first
	}
	if last := r.counters.start.Load(); last != nil && last.start == start && last.end == found.end && last.run == found.run {
		return max(first, last.first)
	}
	var err error
	found.first, err = start.FirstKept(first, next, func(o chunk.Offset) (chunk.Timestamp, error) { return r.ExactTimestampAt(ctx, o) })
	if err == nil {
		r.counters.start.Store(&found)
	}
	return found.first
}

// ExactTimestampAt is AwaitTimestampAt, except that it fails in place of an estimate.
func (r *Replica) ExactTimestampAt(ctx context.Context, o chunk.Offset) (chunk.Timestamp, error) {
	at, until, known, err := r.AwaitTimestampAt(ctx, o)
	if err != nil || !known || until <= o {
		return 0, cmp.Or(err, ctx.Err(), errNoTimestamp)
	}
	return at, nil
}

// Readable returns the first offset and the number of the messages that a stream's start has left of some stats. It does
// not wait for the bucket.
func (r *Replica) Readable(s *Stats, start retention.Trim) (first chunk.Offset, messages uint64) {
	if start.Before <= s.First {
		return s.First, s.Messages
	}
	first = max(s.First, min(r.FirstKept(noWait, start), s.Next))
	if first == s.Next {
		return first, 0
	}
	return first, s.Messages - min(s.Messages, r.Count(s.First, first))
}
