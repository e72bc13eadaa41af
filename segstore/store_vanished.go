package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// A data directory can vanish below a running node: somebody removes or renames it, or mounts
// another disk over it. Open files don't notice. So after each sync, the Syncer looks the file
// up by its name. Every operation by a name first checks that the directory is still the one
// that was locked. Otherwise the node could write to another node's disk, or take files that
// are missing there for damage.

// anchor ties all later file operations to the directory that was locked.
func (s *Store) anchor() {
	if lock, ok := s.lock.(vfs.Named); ok {
		s.fs = vfs.Anchor(s.fs, lock)
		s.handles.fs = s.fs
	}
}

// Found reports whether the data directory is still there, under its name.
// Errors: ErrGone, I/O errors.
func (s *Store) Found() error {
	if lock, ok := s.lock.(vfs.Named); ok {
		if err := lock.Found(); err != nil {
			return fmt.Errorf("data directory %s: %w", s.dir, err)
		}
	}
	return nil
}

// Look checks that the data directory, the journal and the files of some streams still
// exist. It takes the streams in turn, and reports a missing file to its log as damage. It
// also creates and removes a probe file: now and then, or every time if suspicious is set.
// It also syncs the journal. One goroutine calls Look, about once a second. The errors are those of Found.
func (s *Store) Look(suspicious bool) error {
	if err := s.Found(); err != nil {
		return err
	}
	if err := s.journal.Restore(); err != nil {
		return err
	}
	s.journal.Sync(nil)
	s.shared.Look()
	s.search.looks++
	if suspicious || s.search.looks%triedEvery == 0 {
		if err := s.probe(); err != nil {
			return err
		}
	}
	for _, l := range s.search.next(s) {
		l.Integrity.checkFilesExist()
	}
	return nil
}

// probe makes a file and removes it.
func (s *Store) probe() error {
	name := path.Join(s.dir, segfile.TrialName)
	f, err := s.fs.OpenFile(name, os.O_RDWR|os.O_CREATE, segfile.FilePerm)
	if err != nil {
		return fmt.Errorf("no file can be made: %w", err)
	}
	return errors.Join(f.Close(), s.fs.Remove(name))
}

// search is Look's position in its round through the open logs.
type search struct {
	left  []*Log
	step  int // logs at a time
	looks int
}

const (
	// triedEvery is the number of Looks between two probes. An idle node lets its disk rest.
	triedEvery = 30
	// searchSteps spreads a round over this many Looks, so that 10,000 idle streams cost
	// little.
	searchSteps = 30
	// searchStepMin lets a node with few streams check them all in each Look.
	searchStepMin = 16
)

func (r *search) next(s *Store) []*Log {
	if len(r.left) == 0 {
		r.left = s.openLogs()
		r.step = max(len(r.left)/searchSteps, searchStepMin)
	}
	now := r.left[:min(r.step, len(r.left))]
	r.left = r.left[len(now):]
	return now
}

// openFailed unregisters a log whose recovery failed. It returns ErrMissing if the folder is
// gone, and err otherwise.
func (s *Store) openFailed(l *Log, err error) error {
	if errors.Is(err, fs.ErrNotExist) {
		if exists, looked := vfs.Exists(s.fs, l.folder.dir); looked == nil && !exists {
			s.forget(l.folder.inc)
			return fmt.Errorf("%w: its folder is gone: %w", ErrMissing, err)
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.logs, l.folder.inc)
	return err
}

func (s *Store) folder(inc chunk.Incarnation) (dir string, found bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	dir, found = s.dirs[inc]
	return dir, found
}

// FolderBytes returns the size of a stream's files. Errors: ErrMissing, I/O errors.
func (s *Store) FolderBytes(inc chunk.Incarnation) (bytes uint64, err error) {
	dir, found := s.folder(inc)
	if !found {
		return 0, ErrMissing
	}
	files, err := s.fs.List(s.streamDir(dir))
	for _, f := range files {
		bytes += uint64(f.Size)
	}
	return bytes, err
}

// Misnamed reports whether a stream has a folder that was made for another name.
func (s *Store) Misnamed(name string, inc chunk.Incarnation) bool {
	dir, found := s.folder(inc)
	return found && dir != segfile.DirName(name, inc)
}

// Rename gives a stream's folder the name that follows from the stream's new name, so that tools
// can find it. It closes an open log without a last sync. A crash does no harm, because the store
// identifies folders by incarnation and opens the log under either name.
func (s *Store) Rename(name string, inc chunk.Incarnation) error {
	from, found := s.shutLog(inc)
	if !found {
		return nil
	}
	if err := s.shared.Release(inc); err != nil {
		return err
	}
	to := segfile.DirName(name, inc)
	// A missing folder is no error here, because the next attempt to open the log reports it.
	if err := s.fs.Rename(s.streamDir(from), s.streamDir(to)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("rename %s: %w", from, err)
	}
	s.mu.Lock()
	s.dirs[inc] = to
	s.mu.Unlock()
	return s.syncNames()
}
