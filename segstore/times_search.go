package segstore

import (
	"cmp"
	"context"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// This file searches a log and its History by the records' own timestamps, which come in any order.
//
//	from ─▶ the first span whose highest time reaches t ─▶ a Reader over that span ─▶ the record
//
// A span only says where to read. It has no match if its late records lie before from, and the search then goes on
// with the next one. Offsets without a usable index count as a span too, so their Reader reports the damage, or takes
// them from the bucket.

// TimeSpan is a run of offsets that may have a record which reaches a time.
type TimeSpan struct {
	From, Next chunk.Offset
	// Estimated means that the span may be known only by its time of storing.
	Estimated bool
}

// TimeQuery asks for the first record from the offset From on whose timestamp reaches Time. All offsets below Until
// are committed, and the search need not go beyond them.
type TimeQuery struct {
	From, Until chunk.Offset
	Time        chunk.Timestamp // or AtHighestTime
}

// AtHighestTime asks for the first of the records with the highest timestamp.
const AtHighestTime = recordtime.None

const (
	// timeReadsMax bounds the spans that a node reads at once from its disk, and again from the bucket. Each takes
	// the memory of a chunk.
	timeReadsMax = 4
	// estimatesMax estimated spans without a match end a search, which could otherwise download a whole history.
	// That takes old records in the parts of an older release. Of later parts, only a search's first and last one can
	// lack a match.
	estimatesMax = 3
)

// timeReads has a token for each span that is being read. A bucket that hangs must not stop the other searches.
type timeReads struct{ disk, bucket chan struct{} }

func newTimeReads() timeReads {
	return timeReads{disk: make(chan struct{}, timeReadsMax), bucket: make(chan struct{}, timeReadsMax)}
}

func withToken(ctx context.Context, tokens chan struct{}, read func() error) error {
	select {
	case tokens <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	defer func() { <-tokens }()
	if err := ctx.Err(); err != nil {
		return err
	}
	return read()
}

// timeSearch is one call of FindTime. Its From rises as it goes.
type timeSearch struct {
	TimeQuery
	log    *Log
	commit chunk.LSN
	times  recordtime.Reader

	match *recordtime.Record
	// byStoring is the first record of the estimated spans that was stored at the time or later.
	byStoring *recordtime.Record
}

// FindTime answers a query. What it adds to the time indexes stays, so a search that ctx has ended gets further when it
// is repeated. If estimated spans keep having no match, it answers by their time of storing.
//
// Errors: those of ctx, and of Reader.Next.
func (l *Log) FindTime(ctx context.Context, q TimeQuery, commit chunk.LSN) (_ recordtime.Record, found bool, _ error) {
	if q.Time == AtHighestTime {
		return l.findHighestTime(ctx, q, commit)
	}
	s := &timeSearch{TimeQuery: q, log: l, commit: commit}
	for estimates := 0; s.match == nil && s.From < s.Until; {
		span, err := s.nextSpan(ctx)
		if err == nil {
			err = s.scan(ctx, span, func(c *chunk.Content) { s.findIn(c, span.Estimated) })
		}
		if err != nil {
			return recordtime.Record{}, false, l.folder.wrap("search by time", err)
		}
		if span.Estimated {
			estimates++
		}
		if estimates >= estimatesMax {
			s.match = cmp.Or(s.match, s.byStoring)
		}
	}
	if s.match == nil {
		return recordtime.Record{}, false, nil
	}
	return *s.match, true, nil
}

// nextSpan returns a span before which no record matches. An empty one asks for another call.
func (s *timeSearch) nextSpan(ctx context.Context) (TimeSpan, error) {
	l := s.log
	var lay *layout
	l.segments.betweenTruncations(func() { lay = l.segments.layout.Load() })
	if err := ctx.Err(); err != nil {
		return TimeSpan{}, err
	}
	if l.progress.closed() {
		return TimeSpan{}, ErrClosed
	}
	from := s.From
	if h := historyBelow(&l.history, lay.start.Offset); h != nil && from < lay.start.Offset {
		if span, found, err := h.FindTimeSpan(ctx, max(from, h.First()), lay.start.Offset, s.Time); found || err != nil {
			return span, err
		}
	}
	from = max(from, lay.start.Offset)
	for _, segment := range lay.segments[max(lay.at(from), 0):] {
		if segment.base >= s.Until {
			break
		}
		if span, found, err := s.spanIn(ctx, segment, max(from, segment.base)); found || err != nil {
			return span, err
		}
	}
	return TimeSpan{From: s.Until, Next: s.Until}, nil
}

func (s *timeSearch) spanIn(ctx context.Context, segment *segment, from chunk.Offset) (_ TimeSpan, found bool, _ error) {
	end := s.Until
	if sum := segment.summary.Load(); sum != nil {
		end = min(end, sum.NextOffset)
	}
	if highest := segment.times.highest.Load(); from >= end || highest != nil && *highest < s.Time {
		return TimeSpan{}, false, nil
	}
	for {
		var step indexStep
		var unreadable error
		err := withToken(ctx, s.log.timeReads.disk, func() error {
			step, unreadable = segment.stepTimes(s.log.progress.journal, from, s.Time)
			return nil
		})
		switch {
		case err != nil:
			return TimeSpan{}, false, err
		case segment.gone.Load():
			return TimeSpan{From: from, Next: from}, true, nil
		case step.found:
			return step.span, true, nil
		case step.covered >= end:
			return TimeSpan{}, false, nil
		case unreadable != nil, step.complete: // the log's end is damaged if the segment lacks committed offsets
			return TimeSpan{From: max(from, step.covered), Next: end}, true, nil
		}
	}
}

// scan shows a span's chunks to visit until there is a match, and moves From to its end.
func (s *timeSearch) scan(ctx context.Context, span TimeSpan, visit func(*chunk.Content)) error {
	s.From = max(s.From, span.From)
	end := min(span.Next, s.Until)
	if s.From >= end {
		return nil
	}
	tokens := s.log.timeReads.disk
	if s.From < s.log.First() {
		tokens = s.log.timeReads.bucket
	}
	return withToken(ctx, tokens, func() error {
		r, err := s.log.Attach(Spec{Kind: AtOffset, Offset: s.From}, s.commit)
		if err != nil {
			return err
		}
		defer r.Close()
		r.Done = ctx.Done()
		r.VerifyAll()
		r.KeepPacked()
		r.ahead = timeSpanBytes
		for s.match == nil && s.From < end {
			if err := cmp.Or(ctx.Err(), s.scanChunk(r, visit)); err != nil {
				return err
			}
		}
		return nil
	})
}

func (s *timeSearch) scanChunk(r *Reader, visit func(*chunk.Content)) error {
	v, ok, err := r.Next(s.commit)
	switch {
	case err != nil:
		return err
	case !ok && r.Offset() <= s.From:
		return ErrNotReady
	case !ok: // retention has deleted the rest
		s.From = r.Offset()
		return nil
	}
	defer v.Release()
	content := chunk.ContentOf(&v.Header, v.Head, v.Data)
	visit(&content)
	s.From = max(s.From, content.Next())
	return nil
}

func (s *timeSearch) findIn(content *chunk.Content, estimated bool) {
	if record, found := s.times.Find(content, s.From, s.Time); found {
		s.match = &record
	}
	if estimated && s.byStoring == nil && content.Timestamp >= s.Time {
		s.byStoring = &recordtime.Record{Offset: max(s.From, content.BaseOffset), Time: content.Timestamp}
	}
}
