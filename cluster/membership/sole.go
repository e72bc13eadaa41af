package membership

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/raftstore"
	"github.com/millrace/millrace/replication/protocol"
)

// A sole voter needs nobody to elect it, so an old copy of its directory could overrule the cluster that
// it has since grown into. Example: n1 is copied while it is alone, n2 and n3 join, and the copy comes back.
// It would lead a second raft, and tell n2 and n3 that they were removed.
//
// The copy knows no other node, so it can't ask. Instead every caller says what it remembers of each member,
// and a node without other members listens for such a call before it opens its raft. A sole voter that
// is remembered with a generation that it never had stops for good. It can't rejoin by itself, because it may
// have served clients before it met a witness, and both histories of a stream may then have used one epoch.

// memory is what a node has on file about another member.
type memory struct {
	Generation identity.Generation `json:"generation"`
	// Version is the version of the catalog in which it first saw that member's disk.
	Version uint64 `json:"version,omitempty"`
}

// memories returns this node's memory of each member that has announced a generation.
func (p *peers) memories() map[protocol.NodeID]memory {
	all := map[protocol.NodeID]memory{}
	for node, peer := range p.Addresses.Peers() {
		if g := p.Generations.Of(node); g.Number > 0 && g.Disk == peer.Disk {
			all[node] = memory{Generation: g, Version: peer.Version}
		}
	}
	return all
}

// checkSoleCopy compares a caller's memory with this directory, and returns an error if this node must
// not speak for the cluster.
func (l *Local) checkSoleCopy(q question) error {
	id := l.Identity.Get()
	running := l.Raft.IsOpen()
	alone := len(l.Addresses.Others(l.Node)) == 0
	if running {
		alone = l.members.isSoleVoter()
	}
	if !alone || id.Joining {
		return nil
	}
	if m, ok := q.Remembers[l.Node]; ok && q.Me.Cluster == id.Cluster {
		l.noticeOutdated(q.Me.Node, identity.Peer{Disk: m.Generation.Disk, Version: m.Version}, m.Generation)
	}
	if l.Generations.Missed() == 0 {
		return nil
	}
	if running {
		l.Raft.Fail(oldCopyError(l.Node, l.Dir))
	}
	return fmt.Errorf("%w: node %s has an old copy of its data directory", metaraft.ErrUnavailable, l.Node)
}

func (m *Members) isSoleVoter() bool {
	return slices.Equal(m.c.Raft.Voters(), []protocol.NodeID{m.c.Node})
}

// storedMembership is what a raft store says before raft runs.
type storedMembership struct {
	soleVoter bool
	members   []protocol.NodeID // set only for a sole voter, whose entries are all as good as committed
}

func readMembership(dir string, id identity.Identity) (m storedMembership, err error) {
	store, err := raftstore.Open(dir, hclog.NewNullLogger(), func(error) {}) // a failed write also returns its error
	if err != nil {
		return m, err
	}
	defer func() { err = errors.Join(err, store.Close()) }()
	servers, err := metaraft.StoredServers(store)
	if err != nil {
		return m, err
	}
	m.soleVoter = slices.Equal(metaraft.VotersOf(servers), []protocol.NodeID{id.Node}) || len(servers) == 0 && id.Founding
	if !m.soleVoter {
		return m, nil
	}
	state, err := metaraft.Replay(store)
	if err != nil {
		return m, err
	}
	for n := range state.Nodes() {
		m.members = append(m.members, n.ID)
	}
	return m, nil
}
