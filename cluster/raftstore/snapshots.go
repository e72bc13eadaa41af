package raftstore

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"
)

// errStoreDamaged reports that entries of the metadata are lost. Raft alone would start
// with an older or empty catalog, and the streams that it lacks would be orphaned.
var errStoreDamaged = errors.New("metadata is damaged; " + Remedy("the data directory"))

// Remedy says how a node comes back that has lost its identity or its metadata. An old copy of
// either would let it vote without what it has acknowledged.
func Remedy(dir string) string {
	return "if the cluster has other nodes, move node.json and " + Folder + " out of " + dir + ", leave all else there, " +
		"and start with --join and the address of one of them: this node then joins anew and keeps its messages; " +
		"only a cluster's sole node may take the two from a backup"
}

// soundSnapshots leaves out the snapshots that were corrupt when the store was
// opened, or could not be read since. Raft does so itself, but only for some
// damage, and in silence.
type soundSnapshots struct {
	raft.SnapshotStore
	found   func() error // checks that the store still exists under its name; set before use
	mu      sync.Mutex   // guards damaged
	damaged []string     // ids
}

// Create begins a snapshot, unless the store's folder has been removed or swapped.
func (s *soundSnapshots) Create(version raft.SnapshotVersion, index, term uint64, configuration raft.Configuration, configurationIndex uint64, t raft.Transport) (raft.SnapshotSink, error) {
	if err := s.found(); err != nil {
		return nil, err
	}
	return s.SnapshotStore.Create(version, index, term, configuration, configurationIndex, t)
}

func (s *soundSnapshots) List() ([]*raft.SnapshotMeta, error) {
	list, err := s.SnapshotStore.List()
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.DeleteFunc(list, func(m *raft.SnapshotMeta) bool { return slices.Contains(s.damaged, m.ID) }), err
}

// Open reads a snapshot, to restore it or to send it to a follower.
func (s *soundSnapshots) Open(id string) (*raft.SnapshotMeta, io.ReadCloser, error) {
	meta, source, err := s.SnapshotStore.Open(id)
	if err != nil {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.damaged = append(s.damaged, id)
	}
	return meta, source, err
}

// LacksSnapshot tells whether some entries are in neither the log nor a snapshot. A
// follower that needs them could not catch up.
func (s *Store) LacksSnapshot() (bool, error) {
	first, err := s.Logs.FirstIndex()
	if err != nil || first <= 1 {
		return false, err
	}
	list, err := s.Snapshots.List()
	return err != nil || len(list) == 0 || list[0].Index+1 < first, nil
}

// checkSnapshots hides the damaged snapshots in a folder. It fails if the sound ones and
// the log together lack any entry.
func checkSnapshots(folder string, all raft.SnapshotStore, stored raft.LogStore, votes raft.StableStore, log hclog.Logger) (*soundSnapshots, error) {
	entries, err := os.ReadDir(folder)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	sound := &soundSnapshots{SnapshotStore: all, found: func() error { return nil }}
	var newest, damaged uint64 // the indexes of the newest sound and the newest damaged snapshot
	var found, worst string
	for _, e := range entries {
		var term, index, at uint64
		n, _ := fmt.Sscanf(e.Name(), "%d-%d-%d", &term, &index, &at)
		if n < 3 || !e.IsDir() || strings.HasSuffix(e.Name(), HalfSuffix) {
			continue
		}
		path := filepath.Join(folder, e.Name())
		found = path
		if err := checkSnapshot(all, e.Name(), term, index); err != nil {
			sound.damaged = append(sound.damaged, e.Name())
			if index >= damaged {
				damaged = index
				worst = fmt.Sprintf("%s: %v", path, err)
			}
			continue
		}
		newest = max(newest, index)
	}
	if damaged > newest { // an older one may just be half removed
		log.Error("a snapshot of the metadata is damaged and not used", "snapshot", worst)
	}
	term, err := votes.GetUint64([]byte("CurrentTerm"))
	if err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
		return nil, fmt.Errorf("read raft's term: %w", err)
	}
	last, err := stored.LastIndex()
	switch {
	case err != nil:
		return nil, fmt.Errorf("read raft log: %w", err)
	case found != "" && term == 0:
		return nil, fmt.Errorf("%s has nothing, though there is a snapshot %s: %w", File, found, errStoreDamaged)
	case max(newest, last) < damaged:
		return nil, fmt.Errorf("%s: %w", worst, errStoreDamaged)
	}
	for index := newest + 1; index <= last; index++ {
		var entry raft.Log
		if err := stored.GetLog(index, &entry); err != nil {
			if worst == "" {
				worst = "the snapshot before it is missing"
			}
			return nil, fmt.Errorf("%s lacks index %d (%w), and %s: %w", File, index, err, worst, errStoreDamaged)
		}
	}
	return sound, nil
}

// checkSnapshot reads one snapshot. Its meta.json has no checksum, so it is compared with
// the folder's name.
func checkSnapshot(all raft.SnapshotStore, id string, term, index uint64) error {
	meta, source, err := all.Open(id) // compares the checksum
	if err != nil {
		return err
	}
	defer source.Close()
	if meta.ID != id || meta.Term != term || meta.Index != index {
		return fmt.Errorf("meta.json is of snapshot %s, term %d, index %d", meta.ID, meta.Term, meta.Index)
	}
	if meta.Version < raft.SnapshotVersionMin || meta.Version > raft.SnapshotVersionMax || len(meta.Configuration.Servers) == 0 {
		return errors.New("meta.json is of no version that is known, or lacks the members")
	}
	return nil
}
