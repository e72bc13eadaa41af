package membership

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	// votersCheckEvery is how often the voters are checked when no event triggers a check.
	votersCheckEvery = time.Second
	// promoteLagMax is the number of entries that a node may lack when it becomes a voter.
	promoteLagMax = 64
	// These wait for raft's first contact with a node that was just added. The next check of the voters would
	// come too late: a new cluster looks ready by then, but would not survive the loss of its founder.
	contactChecks = 100
	contactPause  = 2 * time.Millisecond
	// voteTimeout bounds the wait of a new node for its vote. The leader may choose otherwise, or fail.
	voteTimeout = 2 * time.Second
	// changeTimeout bounds the wait for a place in raft's queue.
	changeTimeout = 5 * time.Second
)

// Wake makes Run check the voters now. It does not block.
func (m *Members) Wake() { m.wake.Notify() }

// Run keeps raft's servers equal to the catalog's nodes while this node leads. It makes one
// change at a time, and decides each from the current state.
func (m *Members) Run(ctx context.Context) {
	goneSince := map[protocol.NodeID]time.Time{} // counts from when this node became leader
	for tick := time.Tick(votersCheckEvery); ; {
		away := m.c.Presence.Away(goneSince, time.Now())
		lost := func(n protocol.NodeID) bool {
			return m.c.ReplaceAfter > 0 && away[n] >= m.c.ReplaceAfter.Milliseconds()
		}
		m.FinishRemovals(ctx)
		if err := m.raiseVersion(ctx); err != nil {
			m.c.Log.Debug("the cluster does not use the members' new version yet; it will be tried again", "error", err)
		}
		for m.changeVoter(ctx, lost) {
			// until nothing is left to do
		}
		select {
		case <-m.wake:
		case <-tick:
		case <-ctx.Done():
			return
		}
	}
}

// voterChange is one change of raft's servers.
type voterChange struct {
	kind voterKind
	node protocol.NodeID
}

type voterKind int

const (
	keep    voterKind = iota // change nothing
	admit                    // add the node as a non-voter
	promote                  // make it a voter, if it has caught up
	demote                   // take its vote away
	dismiss                  // remove it
	yield                    // transfer leadership to it
)

func (k voterKind) String() string {
	return [...]string{"none", "a node is added", "a node becomes a voter", "a node loses its vote", "a node is taken out", "leadership moves"}[k]
}

func (change voterChange) apply(r *raft.Raft) error {
	id := raft.ServerID(change.node)
	addr := raft.ServerAddress(change.node)
	switch change.kind {
	case admit:
		return r.AddNonvoter(id, addr, 0, changeTimeout).Error()
	case promote:
		return r.AddVoter(id, addr, 0, changeTimeout).Error()
	case demote:
		return r.DemoteVoter(id, 0, changeTimeout).Error()
	case dismiss:
		return r.RemoveServer(id, 0, changeTimeout).Error()
	case yield:
		return r.LeadershipTransferToServer(id, addr).Error()
	}
	return nil
}

// nextVoterChange decides the next change of raft's servers. lost tells whether a node has been
// gone for so long that its vote should move.
func nextVoterChange(servers []raft.Server, view *catalog.State, self protocol.NodeID, up, lost func(protocol.NodeID) bool) voterChange {
	var ids []protocol.NodeID
	in := make(map[protocol.NodeID]raft.ServerSuffrage)
	for _, s := range servers {
		in[protocol.NodeID(s.ID)] = s.Suffrage
		ids = append(ids, protocol.NodeID(s.ID))
	}
	there := func(id protocol.NodeID) bool { return id == self || up(id) }
	successor := func() (protocol.NodeID, bool) {
		for n := range view.Nodes() {
			if s, ok := in[n.ID]; ok && s == raft.Voter && n.ID != self && up(n.ID) && !n.Draining {
				return n.ID, true
			}
		}
		return "", false
	}
	for _, s := range servers {
		id := protocol.NodeID(s.ID)
		if _, member := view.Node(id); member {
			continue
		}
		if id == self {
			if to, ok := successor(); ok {
				return voterChange{yield, to}
			}
			continue
		}
		if s.Suffrage == raft.Voter && catalog.MajorityWithout(metaraft.VotersOf(servers), id, there) != nil {
			continue // the remaining voters would have no majority
		}
		return voterChange{dismiss, id}
	}
	for n := range view.Nodes() {
		if _, ok := in[n.ID]; !ok && up(n.ID) {
			return voterChange{admit, n.ID}
		}
	}
	e := voterSelector{view: view, self: self, voters: metaraft.VotersOf(servers), servers: ids, up: there, lost: lost}
	if change := e.next(); change.kind != keep {
		return change
	}
	if me, ok := view.Node(self); ok && me.Draining {
		if to, ok := successor(); ok {
			return voterChange{yield, to}
		}
	}
	return voterChange{}
}

// changeVoter makes one change, and tells whether another one may follow at once.
func (m *Members) changeVoter(ctx context.Context, lost func(protocol.NodeID) bool) bool {
	if ctx.Err() != nil || m.c.Raft.Err() != nil || !m.c.Raft.Leads() || m.c.Raft.View().Version() == 0 {
		return false
	}
	var err error
	change := nextVoterChange(m.c.Raft.Servers(), m.c.Raft.View(), m.c.Node, m.c.Presence.Linked, lost)
	switch {
	case change.kind == keep, change.kind == promote && !m.caughtUp(ctx, change.node):
		return false
	case change.kind == admit && !m.c.Identity.Get().Together:
		m.stopBeingAlone()
		return false // Run starts again when the reopened raft has elected this node
	case change.kind == admit, change.kind == promote:
		// Once other nodes vote, this one can't start without them. It must be able to find
		// them after a crash.
		err = m.c.Addresses.Save(m.c.Raft.CheckDir)
	}
	if err == nil {
		err = m.c.Raft.With(ctx, change.apply)
	}
	if err != nil && ctx.Err() != nil {
		return false // the node stops or no longer leads, so the next leader decides
	}
	if err != nil {
		m.c.Log.Warn("a change of the metadata's voters failed; it will be tried again", "change", change.kind.String(), "node", change.node, "error", err)
		return false
	}
	m.c.Log.Info("metadata's voters", "change", change.kind.String(), "node", change.node)
	return change.kind != yield
}

// stopBeingAlone switches raft to the timeouts that several voters need.
func (m *Members) stopBeingAlone() {
	err := m.c.Identity.Change(func(id *identity.Identity) { id.Together = true })
	if err == nil {
		err = m.c.Raft.Reopen()
	}
	if err != nil {
		m.c.Raft.Fail(err)
	}
}

// caughtUp also requires that raft reaches the node. A link does not show that, because the node may have dialed it.
// And the node must have recorded that it is a member. After a crash it would otherwise wait for its admission,
// which may need its own vote.
func (m *Members) caughtUp(ctx context.Context, node protocol.NodeID) bool {
	for range contactChecks {
		s, err := m.peers.status(ctx, node)
		if entered := !s.NoLeader && !s.Outdated; err != nil || entered {
			return err == nil && s.Applied+promoteLagMax >= m.c.Raft.Applied()
		}
		wait.Sleep(ctx, contactPause)
	}
	return false
}

// awaitVote waits until a node that has just joined votes, if a vote is due to it. A cluster whose nodes
// are all ready then survives the loss of its founder.
func (m *Members) awaitVote(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, voteTimeout)
	defer cancel()
	for m.voteIsDue() && wait.Sleep(ctx, contactPause) {
	}
}

func (m *Members) voteIsDue() bool {
	servers := m.c.Raft.Servers()
	leader, _ := m.c.Raft.Leader()
	e := voterSelector{
		view: m.c.Raft.View(), self: leader, voters: metaraft.VotersOf(servers), servers: []protocol.NodeID{m.c.Node},
		up: m.c.Presence.Up, lost: func(protocol.NodeID) bool { return false },
	}
	return !slices.Contains(e.voters, m.c.Node) && slices.Contains(e.wanted(), m.c.Node)
}

// absent returns the members that are down and have no vote.
func (m *Members) absent() (nodes []protocol.NodeID) {
	for _, s := range m.c.Raft.Servers() {
		if node := protocol.NodeID(s.ID); s.Suffrage == raft.Nonvoter && !m.c.Presence.Up(node) {
			nodes = append(nodes, node)
		}
	}
	return nodes
}
