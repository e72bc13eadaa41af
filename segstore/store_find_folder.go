package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// ErrReturning means that a stream's folder was missing and may still be in the middle of
// being copied back.
var ErrReturning = errors.New("its folder has returned, and is opened once it has stopped changing")

// Folder returns the path at which Find looks. name is the stream's full name.
func (s *Store) Folder(name string, inc chunk.Incarnation) string {
	return s.streamDir(segfile.DirName(name, inc))
}

// Find looks for the folder of a stream that was missing, because an operator may have put it back.
// If there is none, but unreplayed records of the write-ahead log hold the whole stream, Find
// creates the folder for them. Call Store.Has afterwards to learn whether the stream has a folder
// now. After an error a folder may exist, so the caller must not create another one.
//
// Errors: ErrReturning, I/O errors.
func (s *Store) Find(name string, inc chunk.Incarnation) error {
	if s.Has(inc) {
		return nil
	}
	back := writeBack{store: s, inc: inc, dir: s.Folder(name, inc)}
	backlog, _ := s.shared.Waiting.Backlog(inc)
	var files []vfs.Entry
	e, err := s.fs.Stat(back.dir)
	switch {
	case errors.Is(err, fs.ErrNotExist) && backlog.Whole:
		err = s.fs.MkdirAll(back.dir, segfile.DirPerm)
	case errors.Is(err, fs.ErrNotExist), err == nil && !e.IsDir():
		return nil
	case err == nil:
		if files, err = s.fs.List(back.dir); err == nil && !s.returns.rests(inc, files) {
			return ErrReturning
		}
	}
	if err == nil {
		// The folder may be a fresh copy, and the shared log may have given up its records.
		err = errors.Join(back.syncFolder(), s.syncNames())
	}
	if err != nil {
		return fmt.Errorf("look for %s: %w", back.dir, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, known := s.dirs[inc]; !known && !s.closed {
		s.dirs[inc] = segfile.DirName(name, inc)
	}
	return nil
}

// returningFolders watches the folders that an operator is copying back, until they stop changing. If a log
// were opened during the copy, recovery would report the missing part as damage.
type returningFolders struct {
	after time.Duration

	mu   sync.Mutex // guards seen
	seen map[chunk.Incarnation]sighting
}

type sighting struct {
	files []vfs.Entry
	since time.Time
}

// rests reports whether a folder's files have stayed unchanged for long enough.
func (r *returningFolders) rests(inc chunk.Incarnation, files []vfs.Entry) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, seen := r.seen[inc]
	if !seen || !slices.Equal(files, last.files) {
		last = sighting{files, time.Now()}
	}
	if time.Since(last.since) >= r.after {
		delete(r.seen, inc)
		return true
	}
	if r.seen == nil {
		r.seen = map[chunk.Incarnation]sighting{}
	}
	r.seen[inc] = last
	return false
}
