package segstore

import (
	"errors"
	"os"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// replacementFile is the new file of a Compaction or a Repair, which will replace sealed segments.
// It is complete and synced before install writes the "replaced" record to MANIFEST. A segment
// is in one job at a time, so that two jobs never write the same file.
type replacementFile struct {
	folder      *folder
	progress    *progress
	segments    *segmentList
	sources     []*segment
	old         []manifest.Summary
	truncations uint64 // the log's count of truncations when the job was planned
	thins       bool   // the job is the cleaner's

	out   manifest.Summary
	index segfile.Sparse
	file  vfs.File
	// buffer holds the last bytes of out, which are not written yet.
	buffer   []byte
	unsynced int64
	dropped  int64 // bytes that the file is smaller than what it replaces
	done     bool
	// finished is set once the file is installed or abandoned.
	finished atomic.Bool
}

const (
	// copyBuffer is how much a rewriting collects before it writes.
	copyBuffer = 256 << 10
	// copySync is how much it writes before it syncs, so that the last sync of a
	// big file does not hold up those that publishers wait for.
	copySync = 16 << 20
)

// start begins the rewriting of consecutive sealed segments. Mutator: only the one goroutine
// that changes the log may call it.
func (w *replacementFile) start(list *segmentList, sources []*segment, old []manifest.Summary) {
	w.folder = list.folder
	w.progress = list.progress
	w.segments = list
	w.sources = sources
	w.old = old
	w.truncations = list.startRewriting(rewriteJob{first: old[0].FirstLSN, last: old[len(old)-1].LastLSN, over: &w.finished}, w.thins)
	w.begin()
}

// begin makes the new file an empty one.
func (w *replacementFile) begin() {
	generation := uint32(0)
	for i := range w.old {
		generation = max(generation, w.old[i].Generation)
	}
	w.out = manifest.Replacing(w.old, generation+1)
	w.index = segfile.Sparse{}
	w.buffer = w.buffer[:0]
	w.unsynced = 0
	_ = w.closeFile() // its content is discarded, and flush empties it
}

// closeFile closes the new file, if that is open.
func (w *replacementFile) closeFile() error {
	f := w.file
	if f == nil {
		return nil
	}
	w.file = nil
	w.folder.syncer.Forget(f)
	return f.Close()
}

// keepStripped adds a user chunk without its trailer, which holds stored offsets and
// sequences.
func (w *replacementFile) keepStripped(h *chunk.Header, head, data []byte) error {
	var kept chunk.Header
	w.buffer, kept = chunk.Strip(w.folder.inc, w.buffer, head, h)
	return w.kept(&kept, data)
}

// keep adds a chunk of any type as it is.
func (w *replacementFile) keep(h *chunk.Header, head, data []byte) error {
	w.buffer = append(w.buffer, head...)
	w.out.AddSequences(h, tracking.SequenceBytes(h, h.TrailerOf(head)))
	return w.kept(h, data)
}

// kept counts a chunk whose head is in the buffer.
func (w *replacementFile) kept(h *chunk.Header, data []byte) error {
	w.buffer = append(w.buffer, data...)
	w.index.Note(h, w.out.Size)
	w.out.Keep(h)
	if len(w.buffer) < copyBuffer {
		return nil
	}
	return w.flush()
}

// flush writes what has been collected.
func (w *replacementFile) flush() error {
	if w.file == nil {
		// A file of this name can only be left from an abandoned job. No record names it.
		f, err := w.folder.fs.OpenFile(w.path(), os.O_RDWR|os.O_CREATE|os.O_TRUNC, segfile.FilePerm)
		if err != nil {
			return err
		}
		w.file = f
	}
	if len(w.buffer) == 0 {
		return nil
	}
	at := w.out.Size - int64(len(w.buffer))
	_, err := w.file.WriteAt(w.buffer, at)
	w.file.StartWrite(at, int64(len(w.buffer))) // in small pieces, so that the syncs for confirms pass between them
	w.unsynced += int64(len(w.buffer))
	w.buffer = w.buffer[:0]
	if err != nil || w.unsynced < copySync {
		return err
	}
	return w.sync()
}

// raiseForThinned upgrades the data directory before MANIFEST names a file with thinned chunks.
func (w *replacementFile) raiseForThinned() error {
	if j := w.progress.journal; w.out.IsThinned() && !j.InForce(journal.Format10) {
		return j.Raise(journal.Format10)
	}
	return nil
}

func (w *replacementFile) path() string { return w.folder.file(segfile.SegmentFile(w.out.Name())) }

// finish makes the new file whole and durable. The chunks are synced before the
// footer is written, so that a footer vouches for them even where no record does
// (a lost MANIFEST is rebuilt from footers).
func (w *replacementFile) finish() error {
	if err := errors.Join(w.out.Check(), w.out.Replaces(w.old)); err != nil {
		return err
	}
	if err := w.flush(); err != nil {
		return err
	}
	if w.unsynced > 0 {
		if err := w.sync(); err != nil {
			return err
		}
	}
	if _, err := w.file.WriteAt(manifest.AppendFooter(nil, &w.out), w.out.Size); err != nil {
		return err
	}
	if err := w.sync(); err != nil {
		return err
	}
	if err := errors.Join(w.closeFile(), w.folder.fs.SyncDir(w.folder.dir)); err != nil {
		return err
	}
	w.buffer = nil
	w.done = true
	return nil
}

func (w *replacementFile) sync() error {
	w.unsynced = 0
	return w.folder.syncer.Sync(w.file)
}

// abandon drops the work and its file, unless it is installed.
func (w *replacementFile) abandon() {
	exists := w.file != nil || w.done
	_ = w.closeFile()
	// A failed removal is harmless, because the next opening of the log removes the file. If the
	// log has been reopened already, skip the removal: a newer job may be using the same name.
	if exists && !w.folder.reopened() {
		_ = w.folder.fs.Remove(w.path())
	}
	w.done = false
	w.finished.Store(true)
}

// install writes the record, switches the readers to the new file, and removes the old ones.
// Mutator.
//
// Errors: ErrStale, then the work was for nothing; I/O errors. The new
// file is removed unless a record may name it.
func (w *replacementFile) install() error {
	if !w.done {
		panic("segstore: install of a file that is not finished")
	}
	err := w.progress.Err()
	if err == nil {
		err = w.raiseForThinned()
	}
	if err != nil {
		w.abandon()
		return err
	}
	if unwritten, err := w.segments.recordReplaced(w.old, &w.out, w.truncations); err != nil {
		if !unwritten {
			w.done = false // a record may name the file: it must stay
		}
		w.abandon()
		return w.folder.wrap("install "+w.out.Name().String(), err)
	}
	s := newSealedSegment(w.folder, &w.out)
	s.dropped.Store(w.dropped)
	for _, g := range w.sources {
		s.dropped.Add(g.dropped.Load())
	}
	if w.index.Len() > 0 {
		_ = writeCache(w.folder.fs, s.indexPath(), segfile.EncodeIndex(w.folder.inc, &w.index))
	}
	w.segments.replace(w.sources, s)
	w.done = false
	w.finished.Store(true)
	return nil
}
