package segstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/recordtime"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// This file keeps the time index of each segment (FORMAT.md 5.6). Appends know nothing of it, because they would have
// to parse every message. Searches and Store.IndexTimes build it from the segment's file.

const (
	// timeSpanBytes of a segment share an entry of its time index, so a search reads about that much.
	timeSpanBytes = 32 << 10
	// timeStepBytes is how much of a segment one step adds to its time index.
	timeStepBytes = 1 << 20
	// indexTimesEvery is the pause between two looks for segments without a time index.
	indexTimesEvery = 10 * time.Second
	// IndexTimes works for 1/indexTimesShare of the time of all processors.
	indexTimesShare = 64
)

// timeIndex has the highest record timestamp of each span of one segment. A truncation, a compaction and a repair all
// replace the segment's value, and so its timeIndex.
type timeIndex struct {
	// highest is that of the whole segment. It is nil until the segment is sealed and all spans are known.
	highest atomic.Pointer[chunk.Timestamp]

	mu    wait.Mutex         // guards the fields below, and is held during a step
	spans []segfile.TimeSpan // of the chunks before readTo; nil while the file has them
	// readTo and lastSpanAt are positions in the segment. The last span grows until it has timeSpanBytes.
	readTo, lastSpanAt int64
}

// indexStep is the outcome of one look at a segment's time index.
type indexStep struct {
	span  TimeSpan // the first one that may have a wanted record, if found
	found bool
	// complete means that the index has covered all that the segment had.
	complete bool
	covered  chunk.Offset
}

// stepTimes looks for a span in what is known of a segment. If there is none, it reads some more, so that the caller
// can give up or pause between two steps. After an error, the offsets from step.covered on are unknown.
func (s *segment) stepTimes(j *journal.Journal, from chunk.Offset, t chunk.Timestamp) (step indexStep, err error) {
	x := &s.times
	x.mu.Lock()
	defer x.mu.Unlock()
	sum := s.summary.Load() // before the end, which is final once this is set
	if spans, ok := s.loadTimes(sum); ok {
		return x.look(s.base, spans, from, t, true), nil
	}
	end := s.end.Load()
	if step = x.look(s.base, x.spans, from, t, false); step.found {
		return step, nil
	}
	err = s.extendTimes(step.covered, end)
	step = x.look(s.base, x.spans, from, t, err == nil && x.readTo == end)
	switch {
	case !step.complete || sum == nil:
	case step.covered != sum.NextOffset:
		step.complete = false
		err = fmt.Errorf("%w: it ends at offset %d, and not at %d", chunk.ErrMalformed, step.covered, sum.NextOffset)
	default:
		x.finish(x.spans)
		s.saveTimes(j, sum)
	}
	return step, err
}

func (x *timeIndex) look(base chunk.Offset, spans []segfile.TimeSpan, from chunk.Offset, t chunk.Timestamp, complete bool) indexStep {
	step := indexStep{complete: complete, covered: base}
	for _, span := range spans {
		if !step.found && span.Next > from && span.Highest >= t {
			step.span = TimeSpan{From: max(from, step.covered), Next: span.Next}
			step.found = true
		}
		step.covered = span.Next
	}
	return step
}

// highestTime returns the highest time of the known spans with offsets of a range. If the file of a complete index has
// become unusable, it returns that of the whole segment, and a search for that time builds the file again.
func (s *segment) highestTime(from, until chunk.Offset) chunk.Timestamp {
	x := &s.times
	x.mu.Lock()
	defer x.mu.Unlock()
	whole := x.highest.Load()
	sum := s.summary.Load() // after whole, which is nil until this is set
	if whole != nil && from <= s.base && sum.NextOffset <= until {
		return *whole
	}
	spans, loaded := s.loadTimes(sum)
	if !loaded {
		spans = x.spans
	}
	highest := recordtime.None
	covered := s.base
	for _, span := range spans {
		if span.Next > from && covered < until {
			highest = max(highest, span.Highest)
		}
		covered = span.Next
	}
	if whole != nil && covered < min(until, sum.NextOffset) {
		return *whole
	}
	return highest
}

func (x *timeIndex) finish(spans []segfile.TimeSpan) {
	highest := recordtime.None
	for _, span := range spans {
		highest = max(highest, span.Highest)
	}
	x.highest.Store(&highest)
}

// spanWalkers keeps the Walkers' buffers. Without it, each step would allocate 256 KiB.
var spanWalkers = sync.Pool{New: func() any { return new(segfile.Walker) }}

// extendTimes reads the chunks of one step, at most up to a position. next is the offset at which they begin.
func (s *segment) extendTimes(next chunk.Offset, end int64) error {
	x := &s.times
	if x.readTo == end {
		return nil
	}
	if d := s.damage.Load(); d != nil {
		return d
	}
	file, err := s.folder.handles.acquire(s)
	if err != nil {
		return err
	}
	defer s.folder.handles.release(file)
	var times recordtime.Reader
	w := spanWalkers.Get().(*segfile.Walker)
	defer spanWalkers.Put(w)
	w.Reset(file, s.folder.inc, x.readTo, end, true)
	for stop := x.readTo + timeStepBytes; x.readTo < stop; x.readTo = w.Position {
		h, head, data, at, err := w.Next()
		switch {
		case errors.Is(err, io.EOF):
			return nil
		case err != nil:
			return err
		case !s.mayHold(&h) || h.Start() != next:
			return fmt.Errorf("%w: chunk %d is not of this segment", chunk.ErrMalformed, h.LSN)
		case h.Type != chunk.User:
			continue
		}
		if len(x.spans) == 0 || at-x.lastSpanAt >= timeSpanBytes {
			x.spans = append(x.spans, segfile.TimeSpan{Highest: recordtime.None})
			x.lastSpanAt = at
		}
		content := chunk.ContentOf(&h, head, data)
		next = h.Next()
		last := &x.spans[len(x.spans)-1]
		*last = segfile.TimeSpan{Next: next, Highest: max(last.Highest, times.Highest(&content))}
	}
	return nil
}

func (s *segment) timesPath() string { return s.folder.file(segfile.TimesFile(s.name)) }

// loadTimes returns the spans from the segment's file, unless that is unusable or a new one is being built.
func (s *segment) loadTimes(sum *manifest.Summary) (spans []segfile.TimeSpan, ok bool) {
	if sum == nil || s.times.readTo > 0 {
		return nil, false
	}
	b, err := vfs.ReadFile(s.folder.fs, s.timesPath())
	if err == nil {
		spans, err = segfile.DecodeTimes(sum, b)
	}
	if err != nil {
		return nil, false
	}
	s.times.finish(spans)
	return spans, true
}

// saveTimes moves the spans to the segment's file. They stay in memory if the disk is full, or while the node may
// still go back to a release that does not know the file.
func (s *segment) saveTimes(j *journal.Journal, sum *manifest.Summary) {
	x := &s.times
	if s.gone.Load() || !j.InForce(journal.Format10) || writeCache(s.folder.fs, s.timesPath(), segfile.EncodeTimes(sum, x.spans)) != nil {
		return
	}
	x.spans = nil
	x.readTo = 0
	if s.gone.Load() { // the segment's files may have been removed meanwhile
		_ = s.folder.fs.Remove(s.timesPath()) // else the next recovery removes it
	}
}

// lacksTimes reports whether a segment is sealed, and has records whose highest time is unknown.
func (s *segment) lacksTimes() bool {
	sum := s.summary.Load()
	return sum != nil && sum.UserChunks > 0 && s.times.highest.Load() == nil && !s.gone.Load()
}

// IndexTimes builds the time indexes of sealed segments until ctx ends, so that searches need not.
func (s *Store) IndexTimes(ctx context.Context) {
	for wait.Sleep(ctx, indexTimesEvery) {
		if !s.journal.InForce(journal.Format10) {
			continue
		}
		for _, l := range s.openLogs() {
			for _, segment := range l.segments.all() {
				s.indexTimesOf(ctx, segment)
			}
		}
	}
}

// indexTimesOf leaves a segment that can't be read to the scrub and to its readers, which report damage.
func (s *Store) indexTimesOf(ctx context.Context, segment *segment) {
	pauseFactor := time.Duration(max(indexTimesShare/runtime.GOMAXPROCS(0)-1, 0))
	for segment.lacksTimes() {
		began := time.Now()
		_, err := segment.stepTimes(s.journal, math.MaxUint64, 0)
		if !wait.Sleep(ctx, pauseFactor*time.Since(began)) || err != nil {
			return
		}
	}
}
