package identity

import (
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
)

// ErrMismatch reports a data directory that belongs to another node, or whose files
// contradict each other.
var ErrMismatch = errors.New("node identity does not fit")

// Identity is what a data directory knows about its node. Node and Cluster never change once
// Cluster is set.
type Identity struct {
	Format  int             `json:"format"` // 1
	Node    protocol.NodeID `json:"node"`
	Cluster string          `json:"cluster"` // a random id; "" until the node has a cluster
	// Disk is a random id by which the catalog tells the data directories of one node
	// apart. A directory gets a new one if it returns after another has replaced it.
	Disk string `json:"disk"`
	// Directory is the first Disk, once there is a second one.
	Directory string `json:"directory,omitempty"`
	// Since is a catalog version that listed the node with Disk, or 0 if none is known.
	Since uint64 `json:"since,omitempty"`
	// Stale means that the raft store dates from before the node ran with another directory. The
	// node must delete the store before it joins again.
	Stale bool `json:"stale,omitempty"`
	// Founding means that this node began to found the cluster and may not have finished.
	// Only then may it bootstrap an empty raft store.
	Founding bool `json:"founding,omitempty"`
	// Joining means that the node may not have been admitted to a cluster yet. Only then
	// may it wait for a leader to fill an empty raft store.
	Joining bool `json:"joining,omitempty"`
	// Pledge names the node that may found a cluster with this one.
	Pledge Pledge `json:"pledge,omitzero"`
	// Together means that raft has had, or may have had, more than one voter.
	Together bool `json:"together,omitempty"`
	// Recovered means that an operator has given up the other nodes, and that the catalog
	// does not know it yet.
	Recovered bool `json:"recovered,omitempty"`
	// Change counts the writes of the file from 1. It is 0 if an older release wrote it.
	Change uint64 `json:"change,omitempty"`
}

// Pledge is a node's promise to support one founder and no other. It holds until that
// founder says that it has given up. The zero value is no promise.
type Pledge struct {
	Founder protocol.NodeID `json:"founder"`
	Disk    string          `json:"disk"`
}

// Open reads the identity of a data directory. A new directory gets the identity of a
// joining node or of a founder. streams is the number of streams with files in dir: a new
// cluster would not know them, so Open refuses to make a founder there.
func Open(dir string, node protocol.NodeID, join bool, streams int) (Identity, error) {
	id, err := Load(dir)
	switch {
	case err == nil && id.Node != node && id.unused() && streams == 0:
		// The directory was never used in a cluster, so it may take a new node name. An operator
		// needs that if the cluster has refused the first name.
		id.Node = node
		id.Disk = NewID()
		err = id.Write(dir)
		return id, err
	case err == nil:
		if err := id.Check(dir, node); err != nil {
			return id, err
		}
		err = id.refresh(dir)
		return id, err
	case !errors.Is(err, fs.ErrNotExist):
		return id, err
	case !join && streams > 0:
		return id, fmt.Errorf("%w: %w", ErrMismatch, StrayStreams(dir, streams))
	}
	if err := RemoveAddressBook(dir); err != nil { // it may be another cluster's
		return id, err
	}
	id = Identity{Format: 1, Node: node, Disk: NewID(), Joining: join}
	if !join {
		id.Cluster = NewID()
		id.Founding = true
	}
	err = id.Write(dir)
	return id, err
}

// unused reports whether the node has neither found a cluster nor promised to found one.
func (id Identity) unused() bool {
	return id.Format == 1 && id.Joining && id.Cluster == "" && id.Pledge == Pledge{}
}

// StrayStreams explains why a node with streams but without metadata founds no cluster.
func StrayStreams(dir string, streams int) error {
	return fmt.Errorf("%s has the files of %d streams and has lost the metadata that knows them (%s and %s); %s; "+
		"to begin without these streams, move %s away", dir, streams, File, raftstore.Folder, LostMetadata(dir), filepath.Join(dir, "streams"))
}

// Check returns an ErrMismatch unless the identity from dir is complete and belongs to node.
func (id Identity) Check(dir string, node protocol.NodeID) error {
	path := filepath.Join(dir, File)
	switch {
	case id.Format != 1:
		return fmt.Errorf("%w: %s has format %d, this program knows 1: upgrade this node", ErrMismatch, path, id.Format)
	case id.Node == "" || id.Cluster == "" && !id.Joining || id.Disk == "":
		return fmt.Errorf("%w: %s lacks the node, the cluster or the disk; %s", ErrMismatch, path, LostMetadata(dir))
	case id.Node != node:
		return fmt.Errorf("%w: %s belongs to node %q, and this one is to be %q; use that name or another data directory",
			ErrMismatch, dir, id.Node, node)
	}
	return nil
}

// StartOver makes the node join its cluster again under a new disk id.
func (id *Identity) StartOver() {
	id.Directory = id.directory()
	id.Disk = NewID()
	id.Since = 0
	id.Joining = true
	id.Stale = true
}

// NewID returns 128 random bits as text.
func NewID() string {
	var b [16]byte
	rand.Read(b[:]) // never fails
	return hex.EncodeToString(b[:])
}

// Store holds the identity of a running node. It is safe for concurrent use.
type Store struct {
	dir      string
	checkDir func() error

	mu sync.Mutex // guards id
	id Identity
}

// NewStore holds the identity that was read from dir. An error from checkDir prevents a
// change.
func NewStore(dir string, id Identity, checkDir func() error) *Store {
	return &Store{dir: dir, id: id, checkDir: checkDir}
}

// Get returns the current identity.
func (s *Store) Get() Identity {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.id
}

// Change updates the identity durably. It writes nothing if the identity stays the same.
func (s *Store) Change(change func(*Identity)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	next := s.id
	change(&next)
	if next == s.id {
		return nil
	}
	if err := s.checkDir(); err != nil {
		return err
	}
	if err := next.Write(s.dir); err != nil {
		return err
	}
	s.id = next
	return nil
}

// Restore rewrites the file if it is missing, because the next start would fail without it.
func (s *Store) Restore() (missing bool, err error) {
	if _, err := os.Lstat(filepath.Join(s.dir, File)); !errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return true, s.id.Write(s.dir)
}
