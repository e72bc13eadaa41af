package segstore

import (
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/tracking"
)

// writer adds chunks to the end of a log and makes them durable. Only the mutator, the one
// goroutine that may change the log, uses it.
//
// Chunks reach the active segment's file in one place, write. They become durable in two: sync,
// and syncFooter when the segment is sealed. Both report to progress.synced.
type writer struct {
	folder   *folder
	progress *progress
	segments *segmentList
	cache    *logCache
	config   *Config
	replan   *planTrigger

	tracking *tracking.State // stored offsets and publisher sequences as of the tail
	cursor
	buffers [][]byte // reused for each write
}

// cursor is what the writer knows about the end of the log. Each recovery finds it anew.
type cursor struct {
	unit    unitCount
	skipped chunk.LSN // if above the tail, the last LSN that this log skips because the leader compacted it away
	// These four describe the last chunk.
	digest  chunk.Digest // the running digest after it
	last    chunk.Timestamp
	lastAt  int64  // its position in the active segment
	lastCRC uint32 // of its head

	checkpoint checkpointing
	forLog     copyForLog
}

func (w *writer) trackingKnown() bool { return w.tracking.Known() }

// Stamp writes this replica's durable LSN into a chunk that came from a leader
// and was verified; a follower does so before it appends. Mutator.
func (l *Log) Stamp(c *Chunk) {
	c.Header.SyncedLSN = l.Durable().LSN
	c.Header.HeadCRC = chunk.Restamp(l.folder.inc, c.Head, c.Header.SyncedLSN)
}

// Append adds chunks that continue the log, with one write for each segment. A chunk flagged
// segment-start first seals the active segment. The cache retains the chunks, so their bytes
// must not change any more. They are durable once Sync says so. After an error, Tail is the
// last chunk in the log and in the file. Mutator.
//
// Errors: ErrNotContiguous and chunk.ErrTombstonePurged before anything is written, I/O errors,
// ErrPoisoned, ErrDamaged, ErrClosed.
func (l *Log) Append(chunks ...*Chunk) error {
	if err := l.Err(); err != nil {
		return err
	}
	if err := l.writer.checkContinues(chunks); err != nil {
		return err
	}
	for len(chunks) > 0 {
		run := 1
		for run < len(chunks) && !chunks[run].Header.Has(chunk.FlagSegmentStart) {
			run++
		}
		if err := l.writer.appendRun(chunks[:run]); err != nil {
			return l.folder.wrap(fmt.Sprintf("append chunk %d", chunks[0].Header.LSN), err)
		}
		chunks = chunks[run:]
	}
	return nil
}

// checkContinues checks that each chunk follows its predecessor (rule B2 in
// replication/PROTOCOL.md), and may be written here.
func (w *writer) checkContinues(chunks []*Chunk) error {
	tail := w.predecessor()
	next := w.progress.next
	digest := w.digest
	last := w.last
	for _, c := range chunks {
		h := &c.Header
		if err := continues(h, tail, next, digest, last); err != nil {
			return w.folder.wrap("append", err)
		}
		if err := w.raiseFor(h, h.TrailerOf(c.Head)); err != nil {
			return w.folder.wrap("raise the directory's format", err)
		}
		tail = h.Tail()
		next = h.Next()
		digest = h.DigestAfter()
		last = h.Timestamp
	}
	return w.checkPurges(chunks)
}

// checkPurges refuses a chunk that has lost a tombstone whose value the log may hold.
func (w *writer) checkPurges(chunks []*Chunk) error {
	if !slices.ContainsFunc(chunks, func(c *Chunk) bool { return c.Header.Thin.Purge > 0 }) {
		return nil
	}
	cleaned := w.segments.cleaned()
	for _, c := range chunks {
		h := &c.Header
		if !cleaned.Admits(h.Start(), h.Thin.Purge) {
			return w.folder.wrap(fmt.Sprintf("append chunk %d", h.LSN), chunk.ErrTombstonePurged)
		}
		cleaned.Add(h.Start(), h.Records, h.Thin)
	}
	return nil
}

// raiseFor upgrades the data directory to the format version that a chunk needs. A follower may
// get such a chunk before it learns that all nodes know the format. The chunk proves that they
// do, because its leader knew that first.
func (w *writer) raiseFor(h *chunk.Header, payload []byte) error {
	if j := w.progress.journal; !j.InForce(journal.Format10) && (h.Has(chunk.FlagThinned) || tracking.NeedsFormat10(h, payload)) {
		return j.Raise(journal.Format10)
	}
	return nil
}

// continues returns ErrNotContiguous unless h can follow the given end of a log.
func continues(h *chunk.Header, tail chunk.Tail, next chunk.Offset, digest chunk.Digest, last chunk.Timestamp) error {
	bad := func(what string, got, want any) error {
		return fmt.Errorf("%w: chunk %d after %s: %s %v, want %v", ErrNotContiguous, h.LSN, tail, what, got, want)
	}
	switch {
	case h.LSN != tail.LSN+1:
		return bad("LSN", h.LSN, tail.LSN+1)
	case h.Epoch < tail.Epoch:
		return bad("epoch", h.Epoch, tail.Epoch)
	case h.Start() != next:
		return bad("base offset", h.BaseOffset, next+h.Hole)
	case h.DigestBefore != digest:
		return bad("digest", h.DigestBefore, digest)
	case h.Timestamp < last:
		return bad("timestamp", h.Timestamp, last)
	}
	return nil
}

// appendRun writes chunks that go to one segment.
func (w *writer) appendRun(run []*Chunk) error {
	first := &run[0].Header
	if w.segments.active != nil && first.Has(chunk.FlagSegmentStart) && w.progress.summary.Size > 0 {
		if err := w.seal(); err != nil {
			return err
		}
	}
	switch {
	case w.segments.active == nil:
		if err := w.beginSegment(first); err != nil {
			return err
		}
	case w.progress.summary.Size == 0: // the first write to this segment failed
		w.progress.setSummary(w.newSummary(w.segments.active.name, first))
	}
	s := w.segments.active
	h, err := w.folder.handles.acquire(s)
	if err != nil {
		return err
	}
	defer w.folder.handles.release(h)
	if err := w.write(h, run); err != nil {
		return err
	}
	return w.account(s, run)
}

// write puts chunks at the end of the active segment's file, in one system call.
func (w *writer) write(h *handle, run []*Chunk) error {
	w.buffers = w.buffers[:0]
	total := 0
	for _, c := range run {
		w.buffers = append(w.buffers, c.Head)
		if len(c.Data) > 0 {
			w.buffers = append(w.buffers, c.Data)
		}
		total += len(c.Head) + len(c.Data)
	}
	position := w.progress.summary.Size
	n, err := h.segment.appender.Write(h.File, w.buffers, position)
	clear(w.buffers)
	if err != nil || n < total {
		// A later recovery must not find any part of a failed append.
		return w.progress.poisonIf(fmt.Errorf("wrote %d of %d bytes: %w", n, total, err), h.Truncate(position))
	}
	w.forLog.add(w.segments.active, position, total, run)
	return nil
}

// account adds written chunks to tracking, index, summary, tail and cache.
func (w *writer) account(s *segment, run []*Chunk) error {
	for _, c := range run {
		h := &c.Header
		w.passCompacted(h.LSN - 1)
		c.segment = s
		c.position = w.progress.summary.Size
		if err := w.tracking.Apply(h, h.TrailerOf(c.Head)); err != nil {
			// The CRCs match but the tracking data is invalid, so its writer has a bug.
			// Tracking would drift from the log if appends continued.
			return w.progress.poisonIf(err, err)
		}
		if x := s.sparse.Load(); x != nil {
			x.Note(h, c.position)
		}
		s.written.extend(&s.checked, c.position, c.position+int64(h.Length()))
		w.unit.count(h)
		w.last = h.Timestamp
		w.lastAt = c.position
		w.lastCRC = h.HeadCRC
		// The end moves before the tail, so a reader that sees the tail finds the chunk.
		s.end.Store(c.position + int64(h.Length()))
		w.advance(h, h.TrailerOf(c.Head))
		w.cache.put(c)
	}
	w.checkpointIfDue()
	return nil
}

// advance adds the active segment's newest chunk to its summary and moves the tail.
func (w *writer) advance(h *chunk.Header, payload []byte) {
	w.digest = h.DigestAfter()
	sequences := tracking.SequenceBytes(h, payload)
	w.replan.trackingAppended(h, sequences)
	w.progress.advance(h, sequences)
}

// beginSegment creates the file that starts with this chunk. It syncs the directory before any
// chunk in the file can count as durable. A new stream skips that sync, because the node's shared
// write-ahead log can recreate its files after a power loss.
func (w *writer) beginSegment(first *chunk.Header) error {
	lsn, _, _, _ := w.segments.state.End() // lower than the first chunk's if the leader has compacted earlier ones away
	s := &segment{folder: w.folder, name: manifest.Name{FirstLSN: lsn}, base: first.Start()}
	s.sparse.Store(&segfile.Sparse{})
	f, err := w.folder.fs.OpenFile(s.path(), os.O_RDWR|os.O_CREATE|os.O_EXCL, segfile.FilePerm)
	if err != nil {
		return fmt.Errorf("create segment %s: %w", s.name, err)
	}
	if !w.folder.unsynced {
		err = w.folder.fs.SyncDir(w.folder.dir)
	}
	if err != nil {
		// The directory sync failed, so a power loss may remove the new file. Even a successful
		// retry would not prove it safe, so the log refuses further chunks.
		return w.progress.poisonIf(errors.Join(err, f.Close()), err)
	}
	w.folder.handles.release(w.folder.handles.adopt(s, f))
	w.checkpoint = checkpointing{} // a checkpoint that is not written yet describes the previous segment
	w.segments.begin(s, w.newSummary(s.name, first))
	return nil
}

// unitCount describes the current retention unit: the segments since the last roll by size
// or age, which retention deletes together.
type unitCount struct {
	userBytes int64
	first     chunk.Timestamp // of the first user chunk, if used
	used      bool
}

func (u *unitCount) count(h *chunk.Header) {
	if h.Has(chunk.FlagUnitStart) {
		*u = unitCount{}
	}
	if h.Type == chunk.User {
		if !u.used {
			u.first = h.Timestamp
			u.used = true
		}
		u.userBytes += h.UserBytes()
	}
}

func (u *unitCount) countSegment(s *manifest.Summary) {
	if s.UnitStart {
		*u = unitCount{}
	}
	if s.UserChunks > 0 {
		if !u.used {
			u.first = s.FirstTimestamp
			u.used = true
		}
		u.userBytes += s.UserBytes
	}
}

// setTail says where the log ends, before more chunks are read.
func (w *writer) setTail(tail chunk.Tail, next chunk.Offset, digest chunk.Digest) {
	w.digest = digest
	w.progress.setTail(tail, next)
}
