package segstore

import (
	"errors"
	"fmt"
	"iter"
	"os"
	"path"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// writeBack makes durable in a stream's own files what the node's shared write-ahead log
// holds for it.
//
// It writes the bytes again even if the page cache has them. The kernel calls a page clean after
// a failed write, and may tell nobody.
type writeBack struct {
	store *Store
	inc   chunk.Incarnation
	// starting allows creating the files and folders that a power loss has taken. While the node
	// runs, a missing one was removed on purpose or by somebody else, and stays missing.
	starting bool
	// syncedLater means that the caller syncs all streams together, before it gives up their records.
	syncedLater bool
	// proven is what the records say about the stream's state in the journal.
	proven journal.StreamState
	// unread means that the error came from the shared log, and not from the stream's folder.
	unread bool

	dir      string // empty if the stream has no folder
	newNames bool   // the folder needs a sync
	created  bool

	// These describe the segment that is being written. file is nil if that is missing.
	segment chunk.LSN
	file    vfs.File
	size    int64 // of the file when it was opened
	at      int64 // where the buffer goes
	buffer  []byte
	valid   *validParts // nil before the file's first record with wal.Record.Doubtful
}

// writeBackBytes is the size up to which adjacent records share a write.
const writeBackBytes = 256 << 10

// writeBackBuffers keeps a checkpoint from allocating a buffer for each stream. That garbage would start a
// collection every few seconds, and on a busy node each collection delays confirms.
var writeBackBuffers = sync.Pool{New: func() any { return new([]byte) }}

// writeBack is the wal.WriteBack of a running store.
func (s *Store) writeBack(inc chunk.Incarnation, records iter.Seq2[*wal.Record, error]) error {
	buffer := writeBackBuffers.Get().(*[]byte)
	w := writeBack{store: s, inc: inc, buffer: *buffer}
	err := w.run(records)
	*buffer = w.buffer[:0]
	writeBackBuffers.Put(buffer)
	if err != nil || !w.created || w.dir == "" {
		return err
	}
	return s.recordFolder(inc, w.proven.Promise)
}

func (w *writeBack) run(records iter.Seq2[*wal.Record, error]) (err error) {
	if dir, found := w.store.folder(w.inc); found {
		w.dir = w.store.streamDir(dir)
	}
	for r, unread := range records {
		if unread != nil {
			w.unread = true
			return errors.Join(fmt.Errorf("%w: %w", wal.ErrUnreadable, unread), w.closeSegment())
		}
		w.prove(r)
		if err == nil {
			err = w.apply(r)
		}
	}
	if err = errors.Join(err, w.closeSegment()); err == nil && w.newNames && !w.syncedLater {
		err = w.synced(vfs.IgnoreMissing(w.store.fs.SyncDir(w.dir)))
	}
	if err != nil {
		return fmt.Errorf("write the write-ahead log back to %s: %w", w.dir, err)
	}
	return nil
}

// prove notes what a record says about the stream's state in the journal.
func (w *writeBack) prove(r *wal.Record) {
	if r.Kind == wal.Create {
		w.proven.Promise = chunk.Epoch(r.Last)
	} else if !r.Doubtful {
		w.proven.Mark = max(w.proven.Mark, chunk.LSN(r.Last))
	}
}

func (w *writeBack) apply(r *wal.Record) error {
	switch r.Kind {
	case wal.Create:
		return w.create(r)
	case wal.Rotted:
		return w.replaceRotted()
	}
	if w.dir == "" {
		return nil
	}
	if r.Segment != w.segment {
		if err := w.openSegment(r); err != nil {
			return err
		}
	}
	switch {
	case w.file == nil:
		return nil
	case r.Doubtful:
		return w.writeDoubtful(r.Data, r.Position)
	}
	return w.write(r.Data, r.Position)
}

func (w *writeBack) write(data []byte, at int64) error {
	if at != w.at+int64(len(w.buffer)) || len(w.buffer) >= writeBackBytes {
		if err := w.flush(); err != nil {
			return err
		}
		w.at = at
	}
	w.buffer = append(w.buffer, data...)
	return nil
}

// create makes a new stream's folder and MANIFEST.
func (w *writeBack) create(r *wal.Record) error {
	w.created = true
	if name := string(r.Data); w.dir == "" && w.starting {
		if _, inc, ours := segfile.ParseDirName(name); !ours || inc != w.inc {
			return fmt.Errorf("%w: a new folder has the name %q", wal.ErrDamaged, name)
		}
		w.dir = w.store.streamDir(name)
		if err := w.store.fs.MkdirAll(w.dir, segfile.DirPerm); err != nil {
			return err
		}
		w.store.mu.Lock()
		w.store.dirs[w.inc] = name
		w.store.mu.Unlock()
	}
	if w.dir == "" {
		return nil
	}
	w.newNames = true
	f, size, err := w.open(segfile.ManifestName, os.O_CREATE)
	if f == nil {
		return err
	}
	// MANIFEST gets its second record only after this one is cancelled.
	if first := manifest.Encode(w.inc, nil); size <= int64(len(first)) {
		_, err = f.WriteAt(first, 0)
	}
	return errors.Join(err, w.syncFile(f), f.Close())
}

// replaceRotted syncs all that a damaged record may have stood for.
func (w *writeBack) replaceRotted() error {
	if w.starting {
		return wal.ErrDamaged // it was readable a moment ago
	}
	if w.dir == "" {
		return nil
	}
	w.created = true
	return w.syncFolder()
}

// syncFolder syncs the folder's files as they are, and their names.
func (w *writeBack) syncFolder() error {
	found, err := w.store.fs.List(w.dir)
	for _, e := range found {
		if err == nil && e.IsRegular() {
			var f vfs.File
			if f, _, err = w.open(e.Name, 0); f != nil {
				err = errors.Join(w.synced(f.Datasync()), f.Close())
			}
		}
	}
	if err == nil {
		err = w.synced(vfs.IgnoreMissing(w.store.fs.SyncDir(w.dir)))
	}
	return vfs.IgnoreMissing(err)
}

// open returns nil for a missing file or folder, because the stream's log reports that.
func (w *writeBack) open(name string, flag int) (f vfs.File, size int64, err error) {
	if f, err = w.store.fs.OpenFile(path.Join(w.dir, name), os.O_RDWR|flag, segfile.FilePerm); err != nil {
		return nil, 0, vfs.IgnoreMissing(err)
	}
	if size, err = f.Size(); err != nil {
		return nil, 0, errors.Join(err, f.Close())
	}
	return f, size, nil
}

// openSegment goes on to a record's file. Only files of generation 0, which were never
// rewritten, take appends. Retention, compaction or a repair may have removed the file since.
func (w *writeBack) openSegment(r *wal.Record) (err error) {
	if err := w.closeSegment(); err != nil {
		return err
	}
	isNew := r.Kind == wal.FirstBytes
	flag := 0
	if isNew && w.starting {
		flag = os.O_CREATE
	}
	w.segment = r.Segment
	w.newNames = w.newNames || isNew
	w.valid = nil
	w.file, w.size, err = w.open(segfile.SegmentFile(manifest.Name{FirstLSN: r.Segment}), flag)
	return err
}

func (w *writeBack) flush() (err error) {
	if len(w.buffer) > 0 {
		if !w.starting {
			// The write would read these two pages with the file locked, and the stream's appends would wait.
			vfs.Await(w.file, w.at)
			vfs.Await(w.file, w.at+int64(len(w.buffer))-1)
		}
		_, err = w.file.WriteAt(w.buffer, w.at)
		w.buffer = w.buffer[:0]
	}
	if w.starting && vfs.Full(err) {
		_ = w.file.Truncate(w.size) // the records will wait, and the start needs the space
	}
	return err
}

func (w *writeBack) closeSegment() error {
	if w.file == nil {
		return nil
	}
	err := errors.Join(w.flush(), w.syncFile(w.file), w.file.Close())
	w.file = nil
	return err
}

func (w *writeBack) syncFile(f vfs.File) error {
	if w.syncedLater {
		return nil
	}
	return w.synced(f.Datasync())
}

// synced stops the stream's open log if a sync has failed. The failure may have dropped any
// unsynced bytes or names, and a reader would take that for damage. Opening the log again writes
// the records back first.
func (w *writeBack) synced(err error) error {
	if err == nil {
		return nil
	}
	w.store.mu.Lock()
	l := w.store.logs[w.inc]
	w.store.mu.Unlock()
	if l != nil {
		err = l.progress.poisonIf(err, err)
		l.folder.alarm.notify()
	}
	return err
}
