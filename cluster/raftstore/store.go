package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
	"go.etcd.io/bbolt"
	bolterrors "go.etcd.io/bbolt/errors"

	"github.com/millrace/millrace/segstore/vfs"
)

const (
	Folder          = "raft"
	File            = "raft.db"
	SnapshotsFolder = "snapshots" // raft's name for it
	snapshotsKept   = 2
	// openTimeout bounds the wait for another process that has the store open;
	// bbolt would wait for ever.
	openTimeout = time.Second
)

// Store is what raft keeps on disk: log and votes in one bbolt file, snapshots
// in a folder. It outlives a raft instance, which can be opened again on it.
type Store struct {
	Logs      raft.LogStore
	Snapshots raft.SnapshotStore
	*FailStop // the votes
	bolt      *boltdb.BoltStore
	recent    *recentLog
	// file is a second handle on bolt's file, for Found.
	file vfs.File
}

// Open opens or makes the store below dir. failed is called once, when a
// write has failed.
func Open(dir string, log hclog.Logger, failed func(error)) (*Store, error) {
	folder := filepath.Join(dir, Folder)
	if err := os.MkdirAll(folder, 0o700); err != nil {
		return nil, fmt.Errorf("make raft store: %w", err)
	}
	if err := (vfs.OS{}).SyncDir(dir); err != nil {
		return nil, fmt.Errorf("sync directory %s: %w", dir, err)
	}
	path := filepath.Join(folder, File)
	if err := checkStoreFile(path); err != nil {
		return nil, fmt.Errorf("open raft store: %s: %w", path, err)
	}
	bolt, err := openBolt(path)
	if errors.Is(err, bolterrors.ErrTimeout) {
		return nil, fmt.Errorf("open raft store: %s is in use by another process", folder)
	}
	if err != nil {
		return nil, fmt.Errorf("open raft store: %s: %w", path, err)
	}
	s := &Store{bolt: bolt}
	if err := s.open(folder, log, failed); err != nil {
		return nil, errors.Join(fmt.Errorf("open raft store: %s: %w", folder, err), s.Close())
	}
	return s, nil
}

func openBolt(path string) (*boltdb.BoltStore, error) {
	return boltdb.New(boltdb.Options{
		Path: path,
		// The free list is rebuilt at open, which spares a page in each sync.
		BoltOptions: &bbolt.Options{Timeout: openTimeout, NoFreelistSync: true, FreelistType: bbolt.FreelistMapType},
	})
}

// open opens the snapshots, and makes every write check that bolt's file still exists.
func (s *Store) open(folder string, log hclog.Logger, failed func(error)) (err error) {
	if s.file, err = (vfs.OS{}).OpenFile(filepath.Join(folder, File), os.O_RDONLY, 0); err != nil {
		return err
	}
	if s.recent, err = openRecent(vfs.Anchor(vfs.OS{}, s.file), folder, s.bolt); err != nil {
		return err
	}
	if err := removeHalves(filepath.Join(folder, SnapshotsFolder)); err != nil {
		return fmt.Errorf("remove half snapshots: %w", err)
	}
	snapshots, err := raft.NewFileSnapshotStoreWithLogger(folder, snapshotsKept, log)
	if err != nil {
		return err
	}
	sound, err := checkSnapshots(filepath.Join(folder, SnapshotsFolder), snapshots, s.recent, s.bolt, log)
	if err != nil {
		return err
	}
	sound.found = s.file.Found
	s.FailStop = newFailStop(s.recent, s.bolt, log, failed)
	s.FailStop.found = s.file.Found
	s.Snapshots = sound
	s.Logs, err = newLogCache(s.FailStop)
	return err
}

// HalfSuffix ends the name of a snapshot that is being written; raft takes it away
// once it is whole and synced.
const HalfSuffix = ".tmp"

// removeHalves removes what a crash has left of unfinished snapshots: raft neither
// reads nor removes it, and each has the size of the catalog.
func removeHalves(folder string) error {
	list, err := os.ReadDir(folder)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, entry := range list {
		if entry.IsDir() && strings.HasSuffix(entry.Name(), HalfSuffix) {
			err = errors.Join(err, os.RemoveAll(filepath.Join(folder, entry.Name())))
		}
	}
	return err
}

// AllowRecent lets the store use RecentFile while allowed returns true. Call it before the first write.
func (s *Store) AllowRecent(allowed func() bool) { s.recent.allowed = allowed }

// Found returns vfs.ErrGone if the store's file no longer exists under its name.
func (s *Store) Found() error { return s.file.Found() }

// Close closes the files. No raft may use the store any more.
func (s *Store) Close() error {
	var err error
	if s.FailStop != nil && !s.Broken() && s.Found() == nil {
		_ = s.recent.retire() // if it fails, the next start reads the entries from the file
	}
	if s.recent != nil {
		err = s.recent.close()
	}
	err = errors.Join(err, s.bolt.Close())
	if s.file != nil {
		err = errors.Join(err, s.file.Close())
	}
	return err
}

// Holds tells whether there is any entry or snapshot.
func (s *Store) Holds() (bool, error) {
	list, err := s.Snapshots.List()
	if err != nil || len(list) > 0 {
		return true, err
	}
	last, err := s.Logs.LastIndex()
	return last > 0, err
}
