package segstore

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/segfile"
)

// Retention moves a log's start and removes the files that the log no longer holds. All its
// methods are mutators of the log.
type Retention struct {
	log      *Log
	removals []removal // files that could not be removed yet
}

// Apply drops the segments that a policy and rule E3 allow, and reports whether the log
// start moved. It also retries failed removals.
func (r *Retention) Apply(policy plan.Policy, now chunk.Timestamp) (moved bool, err error) {
	if err := r.log.Err(); err != nil {
		return false, err
	}
	r.RetryRemovals()
	in := r.input()
	in.Policy, in.Now = policy, now
	n := plan.Retain(&in)
	if n == 0 {
		return false, nil
	}
	return true, r.moveStart(in.Segments, n)
}

// Units reports what a policy would do with each retention unit now, oldest first.
func (r *Retention) Units(policy plan.Policy, now chunk.Timestamp) []plan.Unit {
	in := r.input()
	in.Policy, in.Now = policy, now
	return plan.Units(&in)
}

// SetLogStart drops everything before the segment that begins at lsn (E3). Readers in the
// dropped part move to the new start. A start at or below the current one changes nothing.
//
// Errors: ErrNotSegmentStart, ErrNoSnapshot, I/O errors.
func (r *Retention) SetLogStart(lsn chunk.LSN) error {
	if err := r.log.Err(); err != nil {
		return err
	}
	if lsn <= r.log.state.Start.LSN {
		return nil
	}
	in := r.input()
	for i := range in.Segments {
		if in.Segments[i].FirstLSN != lsn {
			continue
		}
		if !plan.MayStart(&in, i) {
			return r.log.wrap(fmt.Sprintf("log start %d", lsn), fmt.Errorf("%w: commit %d, durable %d", ErrNoSnapshot, in.Commit, in.Durable))
		}
		return r.moveStart(in.Segments, i)
	}
	return r.log.wrap(fmt.Sprintf("log start %d", lsn), ErrNotSegmentStart)
}

// RaiseLogStart follows a leader whose log starts at lsn. Compaction merges different
// segments on each replica, so it takes the highest segment start at or below lsn that E3
// allows.
func (r *Retention) RaiseLogStart(lsn chunk.LSN) error {
	if err := r.log.Err(); err != nil {
		return err
	}
	in := r.input()
	for i := len(in.Segments) - 1; i > 0; i-- {
		if in.Segments[i].FirstLSN <= lsn && plan.MayStart(&in, i) {
			return r.moveStart(in.Segments, i)
		}
	}
	return nil
}

func (r *Retention) input() plan.RetainInput {
	return plan.RetainInput{Segments: r.log.writer.summaries(), Commit: r.log.Commit(), Durable: r.log.Durable().LSN}
}

// moveStart writes the record, switches the readers, and then removes the files, oldest
// first. After a crash in between, recovery removes the rest.
func (r *Retention) moveStart(segments []manifest.Summary, to int) error {
	l := r.log
	s := &segments[to]
	start := manifest.Start{LSN: s.FirstLSN, Offset: s.BaseOffset, Digest: s.DigestBefore, Line: manifest.LineAt(l.Epochs(), s.FirstLSN-1)}
	record := manifest.Record{Kind: manifest.KindStart, Start: start}
	if err := l.records.append(&record); err != nil {
		return l.poisonIf(l.wrap("move the log start", err), l.records.broken)
	}
	if err := l.state.Apply(&record); err != nil {
		return l.poisonIf(err, err)
	}
	lay := l.layout.Load()
	gone, kept := lay.segments[:to], lay.segments[to:]
	l.publish(kept)
	for _, g := range gone {
		g.retire()
		r.removals = append(r.removals, removal{file: segfile.SegmentFile(g.name)}, removal{file: segfile.IndexFile(g.name)})
	}
	r.RetryRemovals()
	r.shrinkManifest()
	// Tracking that was a small share of all messages may be too much for those that stay.
	l.store.candidates.add(candidate{log: l})
	return nil
}

// removal is a file that the log no longer holds. A replaced file stays while somebody reads
// it, so that its disk usage remains visible.
type removal struct {
	file string
	read *segment // nil if readers don't matter
}

// RetryRemovals removes files that the log has dropped. If that fails, it is tried again at
// the next retention or compaction, and at the next start.
func (r *Retention) RetryRemovals() {
	l := r.log
	left := r.removals[:0]
	var pinned int64
	for _, f := range r.removals {
		if f.read != nil && f.read.pins.Load() > 0 {
			pinned += f.read.end.Load()
			left = append(left, f)
			continue
		}
		if err := l.store.fs.Remove(l.file(f.file)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			left = append(left, f)
		}
	}
	clear(r.removals[len(left):])
	r.removals = left
	l.mu.Lock()
	defer l.mu.Unlock()
	l.Compaction.stats.BytesPinned = pinned
}

// shrinkManifest rewrites MANIFEST when most of it is history. A failure is
// found by the next append.
func (r *Retention) shrinkManifest() {
	l := r.log
	records := l.state.Records()
	if len(r.removals) == 0 && manifest.WorthRewriting(l.records.size, int64(len(manifest.Encode(l.inc, records)))) {
		if l.records.rewrite(records) == nil {
			l.state.Obsolete = nil
		}
	}
}
