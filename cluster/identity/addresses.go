package identity

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/google/renameio/v2"

	"github.com/millrace/millrace/replication/protocol"
)

// addressFile holds the addresses of the other nodes. A starting node learns the catalog
// only from a majority, and needs their addresses to reach one.
const addressFile = "nodes.json"

// AddressBook knows where the other members listen. It copies the catalog. An address that
// a node has announced itself takes precedence until it announces another, or the catalog changes its entry.
type AddressBook struct {
	path string

	mu        sync.Mutex // guards all below
	peers     map[protocol.NodeID]Peer
	announced map[protocol.NodeID]string
	dirty     bool // the file is older than peers
}

// Peer is a member as the catalog listed it.
type Peer struct {
	Address string `json:"address"`
	Disk    string `json:"disk"`
	// Version is the version of that catalog. It is 0 if an older release wrote the entry.
	Version uint64 `json:"version,omitempty"`
	// Sum is set in the file only. It covers the entry and the node's name, because a
	// damaged disk id would lock that node out.
	Sum string `json:"sum,omitempty"`
}

func (p Peer) sum(node protocol.NodeID) string {
	return fmt.Sprintf("%08x", crc32.Checksum(fmt.Appendf(nil, "%q %q %q %d", node, p.Address, p.Disk, p.Version), castagnoli))
}

// OpenAddressBook reads the addresses in a data directory. The file is a cache, so damaged
// entries are skipped.
func OpenAddressBook(dir string) (*AddressBook, error) {
	b := &AddressBook{path: filepath.Join(dir, addressFile), peers: map[protocol.NodeID]Peer{}, announced: map[protocol.NodeID]string{}}
	text, err := os.ReadFile(b.path)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read the other nodes' addresses: %w", err)
	}
	var stored map[protocol.NodeID]Peer
	_ = json.Unmarshal(text, &stored)
	for node, p := range stored {
		if p.Version == 0 && p.Sum == "" || p.Sum == p.sum(node) {
			p.Sum = ""
			b.peers[node] = p
		}
	}
	return b, nil
}

// RemoveAddressBook deletes the addresses in a data directory, if there are any.
func RemoveAddressBook(dir string) error {
	if err := os.Remove(filepath.Join(dir, addressFile)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("forget the other nodes' addresses: %w", err)
	}
	return nil
}

// Put records a member. It ignores older versions, which a starting node replays from its
// log.
func (b *AddressBook) Put(node protocol.NodeID, p Peer) {
	b.mu.Lock()
	defer b.mu.Unlock()
	old := b.peers[node]
	same := old.Address == p.Address && old.Disk == p.Disk
	if same && old.Version > 0 || p.Version > 0 && p.Version < old.Version {
		return
	}
	b.peers[node] = p
	b.dirty = true
	if !same {
		delete(b.announced, node)
	}
}

// Drop forgets a node that is no longer a member.
func (b *AddressBook) Drop(node protocol.NodeID) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.peers[node]; ok {
		delete(b.peers, node)
		b.dirty = true
	}
	delete(b.announced, node)
}

// Announce records the address that a node gives for itself. It returns false, and records
// nothing, if the node is known by another disk.
func (b *AddressBook) Announce(node protocol.NodeID, disk, addr string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.peers[node]
	switch {
	case p.Disk != disk || addr == "":
	case p.Address == addr: // it takes back an earlier announcement
		delete(b.announced, node)
	default:
		b.announced[node] = addr
	}
	return p.Disk == disk
}

// Address returns where a node listens, or "" if that is unknown.
func (b *AddressBook) Address(node protocol.NodeID) string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return cmp.Or(b.announced[node], b.peers[node].Address)
}

// Peers returns a copy of all entries.
func (b *AddressBook) Peers() map[protocol.NodeID]Peer {
	b.mu.Lock()
	defer b.mu.Unlock()
	return maps.Clone(b.peers)
}

// Others returns the sorted names of all members except self.
func (b *AddressBook) Others(self protocol.NodeID) []protocol.NodeID {
	peers := b.Peers()
	delete(peers, self)
	return slices.Sorted(maps.Keys(peers))
}

// All returns all recorded and announced addresses, in any order.
func (b *AddressBook) All() []string {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := slices.Collect(maps.Values(b.announced))
	for _, p := range b.peers {
		list = append(list, p.Address)
	}
	return list
}

// Save writes the file if it is out of date. An error from checkDir prevents the write.
func (b *AddressBook) Save(checkDir func() error) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.dirty {
		return nil
	}
	if err := checkDir(); err != nil {
		return err
	}
	summed := make(map[protocol.NodeID]Peer, len(b.peers))
	for node, p := range b.peers {
		p.Sum = p.sum(node)
		summed[node] = p
	}
	text, err := json.MarshalIndent(summed, "", "  ")
	if err == nil {
		err = renameio.WriteFile(b.path, append(text, '\n'), 0o600)
	}
	if err != nil {
		return fmt.Errorf("write the other nodes' addresses: %w", err)
	}
	b.dirty = false
	return nil
}
