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

// Apply applies a policy as far as E3 allows, and tells whether
// the log start moved. Files that could not be removed before are tried again.
// Mutator.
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

// Units tells, without changing anything, what a policy makes of each unit of
// the log now, the oldest first. Mutator.
func (r *Retention) Units(policy plan.Policy, now chunk.Timestamp) []plan.Unit {
	in := r.input()
	in.Policy, in.Now = policy, now
	return plan.Units(&in)
}

// SetLogStart gives up everything before a segment (E3): a leader by its policy,
// a follower because its leader says so. Readers that are there are moved to the
// new start. A start at or below the present one changes nothing. Mutator.
//
// Errors: ErrNotSegmentStart, ErrNoSnapshot, what the disk says.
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

// RaiseLogStart gives up everything before the highest segment start at or below
// lsn that E3 allows now. A follower does so because its leader's log starts at
// lsn: segments that compaction has merged here, or there, may begin elsewhere.
// Mutator. Error: what the disk says.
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

// moveStart moves the log start to a segment: record, then readers, then files,
// oldest first. A crash in between leaves files that the next start removes.
func (r *Retention) moveStart(segments []manifest.Summary, to int) error {
	l := r.log
	s := &segments[to]
	start := manifest.Start{LSN: s.FirstLSN, Offset: s.BaseOffset, Digest: s.DigestBefore, Line: r.lineBefore(s.FirstLSN)}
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

// lineBefore returns the line of the epoch that holds the LSN before lsn.
func (r *Retention) lineBefore(lsn chunk.LSN) (line manifest.EpochLine) {
	for _, e := range r.log.Epochs() {
		if e.LSN < lsn {
			line = e
		}
	}
	return line
}

// removal is a file that the log has given up. One that was replaced stays as
// long as somebody reads it, so that its bytes are seen where they are.
type removal struct {
	file string
	read *segment // nil if readers don't matter
}

// RetryRemovals removes files that the log has given up. If that fails, it is tried again at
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
