package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Truncate removes everything after the chunk n, which may directly precede the log start (rule C3 in
// replication/PROTOCOL.md). Stored offsets and publisher sequences return to their exact state at n
// (invariant I18 in integration/INVARIANTS.md). Truncate only records the truncation and then runs
// recovery, which carries it out. So the next start finishes an interrupted truncation. Mutator: only the
// one goroutine that changes the log may call it.
//
// ErrBelowCommit means that n is below the known commit (B6), and nothing has changed. After
// a *DamageError or an I/O error, the log accepts no chunk until it is reopened.
func (l *Log) Truncate(n chunk.LSN) (Recovery, error) {
	if err := l.progress.mayRewrite(); err != nil {
		return Recovery{}, err
	}
	if n >= l.Tail().LSN {
		return Recovery{Tail: l.Durable()}, nil
	}
	if n < l.Commit() || n+1 < l.segments.state.Start.LSN {
		return Recovery{}, l.folder.wrap(fmt.Sprintf("truncate to %d", n),
			fmt.Errorf("%w: known commit %d, log start %d", ErrBelowCommit, l.Commit(), l.segments.state.Start.LSN))
	}
	to, err := l.lastChunk(n)
	if damage := (*DamageError)(nil); errors.As(err, &damage) {
		// A chunk before n is damaged. Recovery either finds n anyway, or marks the log as
		// damaged so that the leader fills it again.
		to = n
		err = nil
	}
	if err != nil {
		return Recovery{}, l.folder.wrap(fmt.Sprintf("truncate to %d", n), err)
	}
	lines := l.Epochs()
	keep := min(to, l.Durable().LSN)
	if err := l.segments.announce("record the truncation", &manifest.Record{Kind: manifest.KindTruncate, LSN: to}); err != nil {
		return Recovery{}, err
	}
	r, err := l.reload(fmt.Sprintf("truncate to %d", n), keep)
	if err == nil {
		err = l.progress.tailDamage()
	}
	if err != nil || to == n {
		return r, err
	}
	// n lies in a compacted range. The truncation went back to the chunk before the compacted range, so
	// restore the compacted range.
	lines = slices.DeleteFunc(lines, func(line manifest.EpochLine) bool { return line.LSN <= to || line.LSN > n })
	return r, l.Skip(CompactedRange{Last: n, Lines: lines})
}

// Reset drops the whole log and begins again at a start above the tail, because the leader's
// log starts there (C4). Tracking is unknown until a complete snapshot has passed. Mutator.
//
// Errors: ErrBelowCommit if the known commit is not below the start, or the
// start is not above the tail.
func (l *Log) Reset(start manifest.Start) (Recovery, error) {
	if err := l.progress.mayRewrite(); err != nil {
		return Recovery{}, err
	}
	if l.Commit() >= start.LSN || l.Tail().LSN >= start.LSN {
		return Recovery{}, l.folder.wrap(fmt.Sprintf("reset to %d", start.LSN),
			fmt.Errorf("%w: known commit %d, tail %s", ErrBelowCommit, l.Commit(), l.Tail()))
	}
	if err := l.segments.announce("note the reset", &manifest.Record{Kind: manifest.KindStart, Start: start}); err != nil {
		return Recovery{}, err
	}
	return l.reload(fmt.Sprintf("reset to %d", start.LSN), start.LSN-1)
}

// Empty drops all chunks, committed ones too, and keeps the log start. It is for a follower that has missed a tombstone
// (C6). A crash leaves either the whole log or an empty one. The known commit falls first, because a log that ends
// below it would count as damaged. Mutator.
func (l *Log) Empty() error {
	n := l.segments.state.Start.LSN - 1
	l.progress.lowerCommit(n)
	if err := l.folder.syncer.Await(func(done func(error)) { l.progress.lowerMark(n, done) }); err != nil {
		return l.folder.wrap("lower the known commit", err)
	}
	_, err := l.Truncate(n)
	return err
}

// DropFrom drops a damaged sealed segment, or the damaged chunks of the unsealed one, and everything after
// them. DropDamaged does the same with the log's end. It is for a non-voting replica that a leader is
// about to fill again. A copy of the file's readable part goes to quarantine. The journal's durable mark
// and known commit are lowered to the chunk before the damage, so the log must be opened again afterwards.
// Mutator.
func (l *Log) DropFrom(d *DamageError) (Recovery, error) {
	n := d.Segment.FirstLSN - 1
	if l.segments.active != nil && l.segments.active.name == d.Segment {
		n = d.First - 1
	}
	if err := l.folder.quarantine.copy(d.File, true); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return Recovery{}, l.folder.wrap("keep a copy of the damaged file", err)
	}
	if err := l.folder.syncer.Await(func(done func(error)) { l.progress.lowerMark(n, done) }); err != nil {
		return Recovery{}, l.folder.wrap("lower the known commit", err)
	}
	l.progress.lowerCommit(n)
	return l.Truncate(n)
}

// DropDamaged truncates the damaged end of the log. It copies the file to quarantine, truncates
// after the last good chunk, and lowers the mark and the known commit to it. Use it on a non-voting
// replica that a leader will fill again, or when no other copy exists. The journal still lists the
// replica as damaged. Mutator.
func (l *Log) DropDamaged() (Recovery, error) {
	var d *DamageError
	if err := l.Err(); !errors.As(err, &d) {
		return Recovery{Tail: l.Durable()}, err
	}
	n := l.Tail().LSN
	if d.File != l.folder.dir { // otherwise the file is missing
		if err := l.folder.quarantine.copy(d.File, false); err != nil {
			return Recovery{}, l.folder.wrap("keep a copy of the damaged file", err)
		}
	}
	l.progress.lowerCommit(n)
	if err := l.segments.announce("record the truncation", &manifest.Record{Kind: manifest.KindTruncate, LSN: n}); err != nil {
		return Recovery{}, err
	}
	return l.reload("drop the damaged end", n)
}

// reload runs recovery again. If that fails, it sets the durable tail to keep. Otherwise Close
// would see an empty durable tail and record a truncation of the whole log.
func (l *Log) reload(step string, keep chunk.LSN) (r Recovery, err error) {
	l.segments.truncate(func() { r, err = l.recover(false) })
	if err != nil {
		l.progress.setDurable(keep)
		return r, l.progress.poisonIf(l.folder.wrap(step, err), err)
	}
	return r, nil
}
