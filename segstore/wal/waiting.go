package wal

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
)

// Waiting holds the records that a start could not write back, because their stream's folder was
// missing or not writable. Its methods may be called concurrently.
type Waiting struct {
	fs  vfs.FS
	dir string

	// working is held while a retained directory, which holds the WAL files of an earlier start,
	// is read or changed. It comes before mu.
	working sync.Mutex
	mu      sync.Mutex // guards streams
	streams map[chunk.Incarnation]*waiter
}

// waiter is a stream with records in a retained directory.
type waiter struct {
	Backlog
	retainedDir *retainedDir
	locations   []recordLocation
	voids       []recordLocation
}

// Backlog describes the waiting records of one stream.
type Backlog struct {
	Bytes int64
	// Whole means that the records hold the stream from its beginning, so they need no folder.
	Whole bool
}

// load finishes a move that a crash has interrupted, and reads all retained directories.
func (w *Waiting) load(flag int) error {
	if flag == readWrite {
		if err := w.finishRetainedDir(); err != nil {
			return err
		}
	}
	found, err := w.fs.List(w.dir)
	for _, e := range found {
		if err == nil && e.IsDir() && strings.HasPrefix(e.Name, retainedDirPrefix) {
			err = w.loadRetainedDir(path.Join(w.dir, e.Name), flag)
		}
	}
	return vfs.IgnoreMissing(err)
}

func (w *Waiting) loadRetainedDir(dir string, flag int) error {
	if flag == readWrite {
		// A process may have died before it had synced the removal of a marker.
		if err := w.fs.SyncDir(dir); err != nil {
			return err
		}
	}
	waiters, err := readRetainedDir(w.fs, dir)
	if err != nil {
		return err
	}
	if len(waiters) == 0 && flag == readWrite {
		return vfs.RemoveAll(w.fs, dir)
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.Copy(w.streams, waiters)
	return nil
}

func (w *Waiting) find(inc chunk.Incarnation) *waiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.streams[inc]
}

// Backlog returns what waits for a stream, and false if nothing does.
func (w *Waiting) Backlog(inc chunk.Incarnation) (Backlog, bool) {
	if s := w.find(inc); s != nil {
		return s.Backlog, true
	}
	return Backlog{}, false
}

// Streams returns the streams that wait, in order.
func (w *Waiting) Streams() []chunk.Incarnation {
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.Sorted(maps.Keys(w.streams))
}

// Show passes a stream's records to a write-back, and keeps them. All are marked Doubtful, so that
// they overwrite no valid chunk, because nobody knows what has happened to the folder meanwhile.
func (w *Waiting) Show(inc chunk.Incarnation, writeBack WriteBack) error {
	w.working.Lock()
	defer w.working.Unlock()
	s := w.find(inc)
	if s == nil {
		return nil
	}
	return s.retainedDir.open(readOnly, func(files *[2]file) error { return writeBack(inc, recordsAt(files, inc, s.locations)) })
}

// Drop durably gives up a stream's records, if it has any.
func (w *Waiting) Drop(inc chunk.Incarnation) error {
	if w.find(inc) == nil {
		return nil
	}
	w.working.Lock()
	defer w.working.Unlock()
	s := w.find(inc)
	if s == nil {
		return nil
	}
	if err := s.retainedDir.unmark(inc); err != nil {
		return fmt.Errorf("give up the waiting records: %w", err)
	}
	w.mu.Lock()
	delete(w.streams, inc)
	w.mu.Unlock()
	if len(w.retainedDirs()[s.retainedDir]) > 0 {
		return nil
	}
	return errors.Join(vfs.RemoveAll(w.fs, s.retainedDir.dir), w.fs.SyncDir(w.dir))
}

// retainedDirs returns the streams that have records in each retained directory.
func (w *Waiting) retainedDirs() map[*retainedDir][]*waiter {
	w.mu.Lock()
	defer w.mu.Unlock()
	retainedDirs := map[*retainedDir][]*waiter{}
	for _, s := range w.streams {
		retainedDirs[s.retainedDir] = append(retainedDirs[s.retainedDir], s)
	}
	return retainedDirs
}

// erase overwrites everything in the retained WAL files but the records that wait.
func (w *Waiting) erase() error {
	w.working.Lock()
	defer w.working.Unlock()
	for retainedDir, waiters := range w.retainedDirs() {
		if err := retainedDir.erase(waiters); err != nil {
			return err
		}
	}
	return nil
}
