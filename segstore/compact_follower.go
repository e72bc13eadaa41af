package segstore

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// CompactedRange is chunks that compaction had dropped at the leader before the follower got them (rule
// C5 in replication/PROTOCOL.md). All of them are below the leader's commit. They
// were control chunks, or had only messages that the cleaner has removed. The next chunk's hole covers those.
type CompactedRange struct {
	Last chunk.LSN // of the missing chunks; the first follows the tail
	// Lines holds the epoch table's entries for the epochs that begin in the compacted range.
	Lines []manifest.EpochLine
	// Segments lists the leader's segments that begin in the compacted range, ascending.
	Segments []CompactedSegment
}

// CompactedSegment is a segment whose first chunk is missing.
type CompactedSegment struct {
	FirstLSN  chunk.LSN
	UnitStart bool
}

// Skip passes a compacted range, so that the next chunk follows CompactedRange.Last. The epoch lines are
// durable when it returns. Only the next chunk records the compacted range itself, so after a crash before
// that chunk the log ends before the compacted range, and recovery drops the lines.
//
// If the leader began segments in the compacted range, this log begins one directly after its tail. So no
// segment ends in a compacted range, and none is empty. Mutator: only the one goroutine that changes the
// log may call it.
//
// Errors: ErrNotContiguous, I/O errors, ErrPoisoned, ErrDamaged,
// ErrClosed.
func (l *Log) Skip(g CompactedRange) error {
	if err := l.Err(); err != nil {
		return err
	}
	if g.Last <= l.progress.tail.LSN {
		return l.folder.wrap("skip", fmt.Errorf("%w: gap to %d after %s", ErrNotContiguous, g.Last, l.progress.tail))
	}
	if err := l.writer.recordLines(g.Lines); err != nil {
		return l.folder.wrap(fmt.Sprintf("skip to %d", g.Last), err)
	}
	if err := l.writer.beginAfterCompacted(g.Segments); err != nil {
		return l.folder.wrap(fmt.Sprintf("skip to %d", g.Last), err)
	}
	l.writer.skipped = g.Last
	return nil
}

// Fit shortens the hole of a leader's thinned chunk if the log ends inside it. The log then has messages that the leader
// has removed since. Mutator.
func (l *Log) Fit(c *Chunk) {
	if next := l.Next(); c.Header.Overlaps(next) {
		c.Head = append(c.Head[:0], c.Header.Fit(l.folder.inc, c.Head, next, l.Digest())...)
	}
}

// beginAfterCompacted makes the next chunk begin a segment if one began in the compacted range. If a
// retention unit began there, it records that in MANIFEST, because the chunk whose flag says so is
// missing.
func (w *writer) beginAfterCompacted(inside []CompactedSegment) error {
	if len(inside) == 0 {
		return nil
	}
	if w.segments.active != nil && w.progress.summary.Size > 0 {
		if err := w.seal(); err != nil {
			return err
		}
	}
	lsn, _, _, _ := w.segments.state.End()
	if w.segments.state.UnitStart == lsn || !slices.ContainsFunc(inside, func(s CompactedSegment) bool { return s.UnitStart }) {
		return nil
	}
	return w.segments.record(&manifest.Record{Kind: manifest.KindUnit, LSN: lsn})
}

// predecessor returns what the next chunk must follow on: the tail, or the end of a compacted range after it.
func (w *writer) predecessor() chunk.Tail {
	if w.skipped > w.progress.tail.LSN {
		return w.tailAt(w.skipped)
	}
	return w.progress.tail
}

// recordLines writes epoch lines to MANIFEST. The lines must ascend there, so the active
// segment's come first.
func (w *writer) recordLines(lines []manifest.EpochLine) error {
	if len(lines) == 0 {
		return nil
	}
	all := append(append([]manifest.EpochLine(nil), w.progress.summary.Lines...), lines...)
	for _, line := range all {
		if slices.Contains(w.segments.state.Lines, line) {
			continue
		}
		if err := w.segments.record(&manifest.Record{Kind: manifest.KindLine, Line: line}); err != nil {
			return err
		}
	}
	return nil
}

// tailAt returns the epoch and LSN of a missing chunk after the tail.
func (w *writer) tailAt(lsn chunk.LSN) chunk.Tail {
	epoch := max(w.progress.tail.Epoch, manifest.LineAt(w.segments.state.Lines, lsn).Epoch)
	return chunk.Tail{Epoch: epoch, LSN: lsn}
}

// passCompacted moves the tail over missing chunks up to an LSN, right before the chunk after them
// is counted.
func (w *writer) passCompacted(to chunk.LSN) {
	w.skipped = 0
	if to > w.progress.tail.LSN {
		w.progress.passCompacted(w.tailAt(to), w.segments.state.Lines)
	}
}

// lastChunk returns the last chunk of the log at or below n: n, unless that is in a compacted range.
func (l *Log) lastChunk(n chunk.LSN) (chunk.LSN, error) {
	lay := l.segments.layout.Load()
	i := lay.holding(n)
	if i < 0 {
		return n, nil
	}
	last := lay.segments[i].name.FirstLSN - 1
	r := l.AttachLSN(last + 1)
	defer r.Close()
	for {
		v, ok, err := r.Next(n)
		if err != nil || !ok {
			return last, err
		}
		last = v.Header.LSN
		v.Release()
	}
}

// newSummary returns the summary of a segment whose first stored chunk is h. After a compacted range, the
// segment begins at a lower LSN than h.
func (w *writer) newSummary(name manifest.Name, h *chunk.Header) manifest.Summary {
	s := manifest.NewSummary(w.folder.inc, name.Generation, h)
	if w.segments.state.UnitStart == name.FirstLSN {
		s.UnitStart = true
		w.unit = unitCount{}
	}
	if h.LSN > name.FirstLSN {
		_, _, _, before := w.segments.state.End()
		s.FirstLSN = name.FirstLSN
		s.LastLSN = name.FirstLSN - 1
		s.FirstEpoch = max(before.Epoch, manifest.LineAt(w.segments.state.Lines, name.FirstLSN).Epoch)
	}
	return s
}
