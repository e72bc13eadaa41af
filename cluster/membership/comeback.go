package membership

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/vfs"
)

// A restarting member first asks the others which data directory they know it by. An operator
// may have put an old directory back after the node ran with another one. The old one lacks the
// votes, metadata entries and messages that the node acknowledged in between. With its vote, a
// minority could elect a leader and lose confirmed messages.
//
// So the node does not start raft until a majority knows it by this directory. If another
// directory has replaced this one, the node drops its metadata and joins again under a new disk
// id. It keeps its streams' files, and the cluster keeps those replicas non-voting until they have
// caught up (rules D1, D2 in replication/PROTOCOL.md).
//
// The node that answers may be out of date too. The catalog's version tells which of two disks
// is the newer one.

// ErrReplaced reports that the cluster knows this node by a newer data directory.
var ErrReplaced = fmt.Errorf("%w: it has taken this one's place with another data directory", metaraft.ErrTwin)

// record is what another node has on file about this one.
type record struct {
	identity.Peer
	entered    bool // that node has caught up with the catalog since its start
	outdated   bool // that node can't vote, because its data directory is an old copy or new
	generation identity.Generation
	address    string // of that node
	roster     roster
}

// roster has the members as of a version of the catalog, without those that are down and have no vote.
type roster struct {
	Nodes   []protocol.NodeID `json:"nodes"`
	Version uint64            `json:"version"`
}

// roster is empty unless this node is part of a working quorum.
func (l *Local) roster() (r roster) {
	if !l.peers.isMember() || !l.knowsLeader() {
		return r
	}
	view := l.Raft.View()
	r.Version = view.Version()
	absent := l.members.absent()
	for n := range view.Nodes() {
		if !slices.Contains(absent, n.ID) {
			r.Nodes = append(r.Nodes, n.ID)
		}
	}
	return r
}

// othersToAsk returns the other members of which a start needs a majority. Members may have left or lost their votes, so
// a working quorum can shorten that list. The data directory alone can't, because it may be the old copy.
func othersToAsk(self protocol.NodeID, known []protocol.NodeID, records map[protocol.NodeID]record) []protocol.NodeID {
	var newest roster
	for _, r := range records {
		if r.roster.Version > newest.Version {
			newest = r.roster
		}
	}
	current := slices.AppendSeq(slices.Clone(newest.Nodes), maps.Keys(records)) // a node that has answered always counts
	slices.Sort(current)
	current = slices.DeleteFunc(slices.Compact(current), func(n protocol.NodeID) bool { return n == self })
	if newest.Version == 0 || len(current) >= len(known) {
		return known
	}
	return current
}

// dirFreshness says whether a data directory is its node's newest one.
type dirFreshness int

const (
	unsure dirFreshness = iota
	current
	replaced
)

// judge decides from the records received so far. others is the number of other members.
//
// The directory is current once a majority, this node included, knows the node by it. It is
// replaced only if a newer one is on record and every possible majority contains a node that has
// answered. One answer is not enough, because that node may be out of date and this node's
// metadata may be needed. The wait costs nothing: the others need a majority of their own to
// admit this node again.
func judge(id identity.Identity, records map[protocol.NodeID]record, others int) dirFreshness {
	since := id.Since // the last version that is known to show this directory
	for _, r := range records {
		if r.Disk == id.Disk {
			since = max(since, r.Version)
		}
	}
	agree := 0
	later := false
	doubt := false
	for _, r := range records {
		switch {
		case r.Disk == "" || r.Disk == id.Disk: // a node without a record has no other directory to show
			agree++
		case since > 0 && r.Version > 0:
			later = later || r.Version > since // else that node is behind
		case r.entered: // an address book of 0.1 has no versions
			later = true
		default:
			doubt = true
		}
	}
	majority := (others+1)/2 + 1
	switch {
	case later && len(records) > others+1-majority:
		return replaced
	case !later && !doubt && (!id.Together || agree+1 >= majority):
		return current
	}
	return unsure
}

// silentNodes returns the nodes that have sent no record.
func silentNodes(nodes []protocol.NodeID, records map[protocol.NodeID]record) []protocol.NodeID {
	return slices.DeleteFunc(slices.Clone(nodes), func(n protocol.NodeID) bool {
		_, answered := records[n]
		return answered
	})
}

// replacedInCatalog tells whether the current catalog lists this node with another data
// directory. FindCluster misses that if the others' address books don't show it.
func (l *Local) replacedInCatalog(ctx context.Context) bool {
	if l.Network == nil || l.Identity.Get().Joining || !l.listedWithOtherDisk() {
		return false
	}
	return l.Raft.Current(ctx) == nil && l.listedWithOtherDisk()
}

func (l *Local) listedWithOtherDisk() bool {
	n, member := l.Raft.View().Node(l.Node)
	return member && n.Disk != l.Identity.Get().Disk
}

// StartOver prepares a replaced data directory for joining again. Raft must not be running.
func (l *Local) StartOver() error {
	l.Log.Warn("this node has run with another data directory since this one was in use: it joins anew, and its " +
		"replicas vote again once they have caught up")
	if err := l.Identity.Change((*identity.Identity).StartOver); err != nil {
		return err
	}
	// The leader would not admit the new disk id while the old one has links.
	l.Network.Belong("")
	for _, node := range l.Presence.Nodes(true) {
		l.Network.Forget(node)
	}
	return nil
}

// dropStale deletes the raft store of a replaced directory.
func (l *Local) dropStale() error {
	if !l.Identity.Get().Stale {
		return nil
	}
	if err := errors.Join(os.RemoveAll(filepath.Join(l.Dir, raftstore.Folder)), vfs.OS{}.SyncDir(l.Dir)); err != nil {
		return fmt.Errorf("remove outdated metadata: %w", err)
	}
	return l.Identity.Change(func(id *identity.Identity) { id.Stale = false })
}
