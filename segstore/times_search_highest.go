package segstore

import (
	"context"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// This file finds the record with the highest timestamp. The indexes name the first span that may have it, and that is
// usually the only one to read. But a span may promise too much: its highest record may be deleted or not yet
// committed, or its time may be an estimate. Then the offsets on both sides of it are searched in the same way, unless
// they can't beat the best record so far.

// anyTime is the highest time of offsets without a usable index.
const anyTime chunk.Timestamp = math.MaxInt64

type highestSearch struct {
	log       *Log
	commit    chunk.LSN
	best      recordtime.Record
	estimates int // the estimated spans that have promised too much
}

// findHighestTime answers with the best record so far once estimatesMax estimates have been too high.
func (l *Log) findHighestTime(ctx context.Context, q TimeQuery, commit chunk.LSN) (_ recordtime.Record, found bool, _ error) {
	s := &highestSearch{log: l, commit: commit, best: recordtime.NoRecord}
	if err := s.search(ctx, q.From, q.Until); err != nil {
		return recordtime.Record{}, false, l.folder.wrap("search for the highest time", err)
	}
	return s.best, s.best != recordtime.NoRecord, nil
}

func (s *highestSearch) search(ctx context.Context, from, until chunk.Offset) error {
	if from >= until {
		return nil
	}
	within := &timeSearch{TimeQuery: TimeQuery{From: from, Until: until}, log: s.log, commit: s.commit}
	span, err := within.highestSpan(ctx)
	promised := recordtime.Record{Offset: span.From, Time: within.Time}
	givesUp := span.Estimated && s.estimates >= estimatesMax
	if err != nil || span.From >= span.Next || !promised.Beats(s.best) || givesUp {
		return err
	}
	err = within.scan(ctx, span, func(c *chunk.Content) {
		if c.BaseOffset < until { // a reader skips what retention has deleted meanwhile
			s.best = within.times.FindHighest(c, within.From, s.best)
		}
	})
	if kept := s.best.Time >= promised.Time && s.best.Offset < span.Next; kept || err != nil {
		return err
	}
	if span.Estimated {
		s.estimates++
	}
	if err := s.search(ctx, span.Next, until); err != nil {
		return err
	}
	return s.search(ctx, from, span.From)
}

// highestSpan sets Time to the highest one in the indexes, and returns the first span with it. That is empty if the
// offsets have no record.
func (s *timeSearch) highestSpan(ctx context.Context) (span TimeSpan, err error) {
	for span.From >= span.Next { // it repeats if a segment is replaced between the two steps
		if s.Time, err = s.highestInIndexes(ctx); err != nil || s.Time == recordtime.None {
			return TimeSpan{}, err
		}
		if span, err = s.nextSpan(ctx); err != nil {
			return TimeSpan{}, err
		}
		span.Next = min(span.Next, s.Until)
	}
	return span, nil
}

// highestInIndexes returns anyTime if some offsets have no usable index.
func (s *timeSearch) highestInIndexes(ctx context.Context) (highest chunk.Timestamp, err error) {
	l := s.log
	var lay *layout
	l.segments.betweenTruncations(func() { lay = l.segments.layout.Load() })
	highest = recordtime.None
	if h := historyBelow(&l.history, lay.start.Offset); h != nil && s.From < lay.start.Offset {
		if highest, err = h.HighestTime(ctx, max(s.From, h.First()), min(s.Until, lay.start.Offset)); err != nil {
			return highest, err
		}
	}
	from := max(s.From, lay.start.Offset)
	for _, segment := range lay.segments[max(lay.at(from), 0):] {
		if max(from, segment.base) >= s.Until {
			break
		}
		s.Time = anyTime // no span has it, so this search completes the index
		if _, unusable, err := s.spanIn(ctx, segment, max(from, segment.base)); unusable || err != nil {
			return anyTime, err
		}
		highest = max(highest, segment.highestTime(from, s.Until))
	}
	return highest, nil
}
