package segstore

import (
	"errors"
	"fmt"
	"os"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// newStream is a stream that was created and not opened yet.
type newStream struct {
	unsynced bool // see folder.unsynced
}

// Create makes the files of a new stream and remembers it in the journal. name
// is the stream's full name, virtual host included; only its hash is used.
// Error: ErrExists.
func (s *Store) Create(name string, inc chunk.Incarnation) error {
	return s.CreateWithPromise(name, inc, 0)
}

// CreateWithPromise is like Create, and promises an epoch in the same journal record. The
// replica then refuses leaders of lower epochs.
func (s *Store) CreateWithPromise(name string, inc chunk.Incarnation, promise chunk.Epoch) error {
	dir := segfile.DirName(name, inc)
	s.mu.Lock()
	_, exists := s.dirs[inc]
	if !exists && !s.closed {
		s.dirs[inc] = dir
	}
	closed := s.closed
	s.mu.Unlock()
	switch {
	case closed:
		return ErrClosed
	case exists:
		return fmt.Errorf("create %s: %w", dir, ErrExists)
	}
	unsynced, err := s.create(dir, inc, promise)
	if err != nil {
		s.forget(inc)
		return fmt.Errorf("create %s: %w", dir, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.fresh[inc] = newStream{unsynced}
	return nil
}

// create makes the folder, MANIFEST and the state in the journal. unsynced means that only the
// node's shared write-ahead log makes them durable.
func (s *Store) create(name string, inc chunk.Incarnation, promise chunk.Epoch) (unsynced bool, err error) {
	dir := s.streamDir(name)
	// The shared log may hold records of an earlier folder that has vanished.
	if err := errors.Join(s.shared.Release(inc), s.shared.Waiting.Drop(inc)); err != nil {
		return false, err
	}
	if err := s.fs.MkdirAll(dir, segfile.DirPerm); err != nil {
		return false, err
	}
	s.made.Add(1)
	err = s.syncer.Await(func(done func(error)) {
		if !s.shared.Append(&wal.Record{Kind: wal.Create, Stream: inc, Last: uint64(promise), Data: []byte(name)}, done) {
			done(errRefused)
		}
	})
	if err == nil {
		if err = s.createUnsynced(dir, inc, promise); err != nil {
			err = errors.Join(err, s.shared.Abandon(inc, func() error { return vfs.RemoveAll(s.fs, dir) }))
		}
		return true, err
	}
	records := manifestFile{fs: s.fs, dir: dir, inc: inc}
	// The journal need not wait for MANIFEST: a folder without one opens as an empty log.
	return false, s.syncer.Overlap(
		func() error { return s.recordFolder(inc, promise) },
		func() error { return records.rewrite(nil) },
	)
}

var errRefused = errors.New("the write-ahead log takes no record")

// createUnsynced writes what a Create record of the shared log stands for.
func (s *Store) createUnsynced(dir string, inc chunk.Incarnation, promise chunk.Epoch) error {
	f, err := s.fs.OpenFile(path.Join(dir, segfile.ManifestName), os.O_WRONLY|os.O_CREATE, segfile.FilePerm)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(manifest.Encode(inc, nil), 0)
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return s.journal.Note(inc, atLeast(journal.StreamState{Promise: promise}))
}

// atLeast returns a change that raises a stream's promised epoch and durable mark to those of proven.
func atLeast(proven journal.StreamState) func(*journal.StreamState) {
	return func(kept *journal.StreamState) {
		kept.Promise = max(kept.Promise, proven.Promise)
		kept.Mark = max(kept.Mark, proven.Mark)
	}
}

// recordFolder enters a new stream in the journal. The folder's name must be durable first,
// because a record without a folder means that the files were lost.
func (s *Store) recordFolder(inc chunk.Incarnation, promise chunk.Epoch) error {
	if s.named.Load() < s.made.Load() { // one sync serves all new streams of a checkpoint
		if err := s.syncNames(); err != nil {
			return err
		}
	}
	return s.syncer.Await(func(done func(error)) { s.journal.Promise(inc, promise, done) })
}
