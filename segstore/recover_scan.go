package segstore

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

func (r *recovery) openFile(name manifest.Name, write bool) (vfs.File, error) {
	flag := os.O_RDONLY
	if write {
		flag = os.O_RDWR
	}
	return r.folder.fs.OpenFile(r.folder.file(segfile.SegmentFile(name)), flag, 0)
}

func (r *recovery) syncFile(name manifest.Name) error {
	f, err := r.openFile(name, true)
	if err != nil {
		return err
	}
	return errors.Join(r.sync(f), f.Close())
}

func (r *recovery) sync(f vfs.File) error {
	err := r.folder.syncer.Sync(f)
	r.folder.syncer.Forget(f)
	return err
}

// scan reads the unsealed file from the checkpoint on, while its chunks are valid and contiguous.
// It returns the active segment, or nil if no chunk is good. It truncates a torn tail, but keeps
// damage.
func (r *recovery) scan(name manifest.Name) (*segment, error) {
	f, err := r.openFile(name, true)
	if err != nil {
		return nil, err
	}
	defer func() { _ = f.Close() }()
	size := r.files[name]
	s := &segment{folder: r.folder, name: name, base: r.progress.next}
	s.sparse.Store(&segfile.Sparse{})
	r.progress.setSummary(manifest.Summary{})
	if c, state := r.loadCheckpoint(f, name, size); c != nil && c.Summary.DigestBefore == r.writer.digest {
		r.resume(c, state, s.sparse.Load())
	}
	from := r.progress.summary.Size
	w := segfile.NewWalker(f, r.folder.inc, from, size, true)
	unproven, cause := r.readChunks(w, name, s.sparse.Load())
	r.ReadBytes += w.Position - from
	if errors.Is(cause, chunk.ErrVersion) {
		return nil, fmt.Errorf("%w: %s at byte %d: %w", ErrVersion, segfile.SegmentFile(name), w.Position, cause)
	}
	if err := r.checkRest(f, w.Position, size, name, cause); err != nil {
		return nil, err
	}
	if r.progress.summary.Size == 0 {
		return nil, nil
	}
	if err := r.makeDurable(f, unproven, size); err != nil {
		return nil, err
	}
	s.base = r.progress.summary.BaseOffset
	s.end.Store(r.progress.summary.Size)
	s.synced.Store(r.progress.summary.Size)
	return s, nil
}

// resume restores the state from a checkpoint, which covers only synced chunks.
func (r *recovery) resume(c *segfile.Checkpoint, state *tracking.State, x *segfile.Sparse) {
	r.writer.tracking = state
	r.progress.setSummary(c.Summary)
	r.writer.setTail(c.Summary.Tail(), c.Summary.NextOffset, c.Summary.DigestAfter)
	r.writer.last = c.Last
	r.writer.lastAt = c.LastAt
	r.writer.lastCRC = c.LastCRC
	r.writer.checkpoint.at = c.Summary.Size
	r.mark = max(r.mark, c.Summary.LastLSN)
	x.Resume(c)
}

// readChunks adds good chunks to the log. It returns the position of the first chunk above the durable
// mark, or -1, and the error that stopped it before the end of the file.
func (r *recovery) readChunks(w *segfile.Walker, name manifest.Name, x *segfile.Sparse) (unproven int64, cause error) {
	proven := r.mark
	unproven = -1
	for {
		h, head, _, at, err := w.Next()
		if errors.Is(err, io.EOF) {
			return unproven, nil
		}
		if err == nil {
			err = r.take(&h, head, at, name, x)
		}
		if err != nil {
			w.Position = at
			return unproven, err
		}
		if unproven < 0 && h.LSN > proven {
			unproven = at
		}
	}
}

// take adds one chunk that the file holds to the log.
func (r *recovery) take(h *chunk.Header, head []byte, at int64, name manifest.Name, x *segfile.Sparse) error {
	if h.LSN > r.progress.tail.LSN+1 && h.Start() == r.progress.next && h.DigestBefore == r.writer.digest {
		// Only control chunks are missing: compaction had dropped them at the leader. What was
		// dropped had been committed (rule C5 in replication/PROTOCOL.md).
		r.writer.skipped = h.LSN - 1
	}
	if err := continues(h, r.writer.predecessor(), r.progress.next, r.writer.digest, r.writer.last); err != nil {
		return err
	}
	if err := r.writer.tracking.Apply(h, h.TrailerOf(head)); err != nil {
		return err
	}
	if at == 0 {
		r.progress.setSummary(r.writer.newSummary(name, h))
	}
	if h.LSN > r.progress.tail.LSN+1 {
		r.progress.raiseCommit(h.LSN - 1)
		if h.Epoch > r.writer.predecessor().Epoch && !h.Has(chunk.FlagEpochStart) {
			r.lineMissing = true
		}
	}
	r.writer.passCompacted(h.LSN - 1)
	x.Note(h, at)
	r.writer.advance(h, h.TrailerOf(head))
	r.writer.last = h.Timestamp
	r.writer.lastAt = at
	r.writer.lastCRC = h.HeadCRC
	r.mark = max(r.mark, h.SyncedLSN)
	return nil
}

// checkRest decides whether the bytes after the good chunks are torn or damaged. Intact
// heads among them show how far the file had been synced.
func (r *recovery) checkRest(f vfs.File, position, size int64, name manifest.Name, cause error) error {
	if position < size {
		err := segfile.ScanHeads(f, r.folder.inc, position, size, func(h *chunk.Header, _ int64) bool {
			if h.LSN > r.progress.tail.LSN && h.Epoch >= r.progress.tail.Epoch {
				r.mark = max(r.mark, h.SyncedLSN)
			}
			return true
		})
		if err != nil && !errors.Is(err, segfile.ErrRead) {
			return err
		}
	}
	if cause == nil {
		cause = errMissingEnd
	}
	if err := r.checkEnd(&DamageError{File: r.folder.file(segfile.SegmentFile(name)), Position: position, Segment: name, Cause: cause}); err != nil || r.progress.damage != nil {
		return err
	}
	if position < size {
		r.TornBytes += size - position
		if err := f.Truncate(position); err != nil {
			return err
		}
	}
	return nil
}

// checkEnd marks the log damaged if chunks above its tail were once durable, or if an I/O
// error hides what follows.
func (r *recovery) checkEnd(d *DamageError) error {
	r.Mark = max(r.Mark, r.mark)
	if r.mark <= r.progress.tail.LSN && !errors.Is(d.Cause, segfile.ErrRead) {
		return nil
	}
	d.First = r.progress.tail.LSN + 1
	d.Offset = r.progress.next
	if r.mark > r.progress.tail.LSN {
		d.Last = r.mark
	}
	r.Damage = append(r.Damage, d)
	r.progress.setDamage(d)
	return nil
}

// makeDurable syncs the chunks above the mark, and the removal of a torn tail. It first
// writes the chunks again: after a failed sync, the kernel considers pages clean that never
// reached the disk.
func (r *recovery) makeDurable(f vfs.File, unproven, size int64) error {
	end := r.progress.summary.Size
	if unproven < 0 && (end == size || r.progress.damage != nil) {
		return nil
	}
	var buffer []byte
	if unproven >= 0 {
		buffer = make([]byte, min(1<<20, end-unproven))
	}
	for at := unproven; at >= 0 && at < end; {
		b := buffer[:min(int64(len(buffer)), end-at)]
		if err := segfile.ReadFull(f, b, at); err != nil {
			return err
		}
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
		at += int64(len(b))
	}
	if err := r.sync(f); err != nil {
		return err
	}
	return r.folder.fs.SyncDir(r.folder.dir)
}

// foldTracking rebuilds the stored offsets and publisher sequences from earlier segments if
// the unsealed segment is missing or lacks a complete snapshot (E1, F9).
func (r *recovery) foldTracking(segments []*segment) {
	if r.writer.tracking.Known() && r.writer.tracking.Last().LSN == r.progress.tail.LSN {
		return
	}
	from, position, first := trackingBase(r.segments.state.Start.LSN, segments)
	state := tracking.New(r.config.Caps, first)
	for _, s := range segments[min(from, len(segments)):] {
		if err := r.foldSegment(state, s, position); err != nil {
			r.damaged(s, err)
			r.NonVoting = journal.NonVotingDamaged
			return
		}
		position = 0
	}
	r.writer.tracking = state
}

// trackingBase says from where chunks must be replayed to rebuild tracking: the newest
// complete snapshot of a sealed segment, or the log's beginning.
func trackingBase(start chunk.LSN, segments []*segment) (from int, position int64, first chunk.LSN) {
	for i := len(segments) - 1; i >= 0; i-- {
		if s := segments[i].summary.Load(); s != nil && s.Snapshot.Last.LSN != 0 {
			return i, s.Snapshot.First.Position, s.Snapshot.First.LSN
		}
	}
	return 0, 0, start
}

func (r *recovery) foldSegment(state *tracking.State, s *segment, position int64) error {
	if d := s.damage.Load(); d != nil {
		return d
	}
	f, err := r.openFile(s.name, false)
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }()
	w := segfile.NewWalker(f, r.folder.inc, position, s.end.Load(), false)
	for {
		h, head, _, _, err := w.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err == nil {
			err = state.Apply(&h, h.TrailerOf(head))
		}
		if err != nil {
			return err
		}
	}
}
