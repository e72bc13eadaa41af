package membership

import (
	"context"
	"fmt"
	"slices"
	"sync/atomic"

	"golang.org/x/sync/semaphore"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// Members lists, admits and removes the cluster's nodes. Its calls work on every node: they are
// forwarded to the leader where necessary.
type Members struct {
	c     *Config
	peers *peers
	wake  metaraft.Signal
	// changing orders the leader's admissions and removals.
	changing *semaphore.Weighted
	// awaited has the staying voters for which the last FinishRemovals has held a removal back.
	awaited atomic.Pointer[[]protocol.NodeID]

	admit            func(context.Context, applicant) error
	transfer, remove func(context.Context, protocol.NodeID) error
	removeAll        func(context.Context, []protocol.NodeID) error
	drain            func(context.Context, catalog.DrainNodes) error
	overview         metaraft.Call[metaraft.None, Overview]
}

func newMembers(c *Config, p *peers) *Members {
	m := &Members{c: c, peers: p, wake: metaraft.NewSignal(), changing: semaphore.NewWeighted(1)}
	m.admit = metaraft.RegisterAction(c.Raft, metaraft.MethodEnter, m.admitHere)
	m.transfer = metaraft.RegisterAction(c.Raft, metaraft.MethodTransfer, m.transferHere)
	m.remove = metaraft.RegisterAction(c.Raft, metaraft.MethodRemove, m.removeHere)
	m.removeAll = metaraft.RegisterAction(c.Raft, metaraft.MethodRemoveAll, m.removeAllHere)
	m.drain = metaraft.RegisterAction(c.Raft, metaraft.MethodDrain, m.drainHere)
	m.overview = metaraft.Register(c.Raft, metaraft.MethodMembers, m.overviewHere)
	return m
}

// Member is one node in an Overview.
type Member struct {
	catalog.Node
	Up     bool `json:"up"`
	Voter  bool `json:"voter"` // on metadata
	Leader bool `json:"leader"`
	Load   catalog.Load
}

// Overview is the cluster as its leader sees it.
type Overview struct {
	Cluster string          `json:"cluster"`
	Leader  protocol.NodeID `json:"leader"` // "" while there is none
	Term    uint64          `json:"term"`
	Members []Member        `json:"members"`
	// Seen is false if no leader answered. The rest is then the asked node's own knowledge.
	Seen bool `json:"seen"`
	// RemovalAwaits has the staying voters that must catch up before a running voter can leave.
	RemovalAwaits []protocol.NodeID `json:"removal_awaits,omitempty"`
	// Removed means that the asked node is no longer a member.
	Removed bool `json:"-"`
}

// Overview asks the leader, and falls back on what this node knows.
func (m *Members) Overview(ctx context.Context) Overview {
	o, err := m.overview(ctx, metaraft.None{})
	if err != nil {
		o = m.localOverview()
	}
	o.Removed = m.Removed()
	if remaining := m.peers.remaining.Load(); remaining != nil {
		o.Members = slices.DeleteFunc(o.Members, func(x Member) bool { return !slices.Contains(*remaining, x.ID) })
	}
	return o
}

func (m *Members) overviewHere(context.Context, metaraft.None) (Overview, error) {
	if !m.c.Raft.Leads() {
		return Overview{}, metaraft.ErrNotLeader
	}
	o := m.localOverview()
	o.Seen = true
	if awaited := m.awaited.Load(); awaited != nil {
		o.RemovalAwaits = *awaited
	}
	return o, nil
}

func (m *Members) localOverview() Overview {
	leader, _ := m.c.Raft.Leader()
	o := Overview{Cluster: m.c.Identity.Get().Cluster, Leader: leader, Term: m.c.Raft.Instance().CurrentTerm()}
	voters := m.c.Raft.Voters()
	view := m.c.Raft.View()
	for n := range view.Nodes() {
		o.Members = append(o.Members, Member{
			Node: *n, Up: m.c.Presence.Up(n.ID), Voter: slices.Contains(voters, n.ID), Leader: n.ID == leader, Load: view.Load(n.ID),
		})
	}
	return o
}

// Removed tells whether this node knows that it is no longer a member. Its catalog receives no
// further changes then.
func (m *Members) Removed() bool { return m.peers.removed() }

// NoMajority explains why the metadata has no majority, or returns "". It returns "" if a majority of raft's
// voters is up. Otherwise it names the missing ones, and no stream can get a leader. On a node that was
// removed from the cluster it always returns "". NoMajority never waits for raft, the disk or another node.
func (m *Members) NoMajority() string {
	if m.c.Network == nil || !m.peers.entered.Load() || m.Removed() {
		return ""
	}
	voters := m.c.Raft.Voters()
	missing := slices.DeleteFunc(slices.Sorted(slices.Values(voters)), m.c.Presence.Up)
	if here := len(voters) - len(missing); len(missing) > 0 && 2*here <= len(voters) {
		return fmt.Sprintf("only %d of %d nodes that vote on metadata are here; missing: %s", here, len(voters), commaList(missing))
	}
	return ""
}

// Transfer moves the leadership of the metadata to a node, or to any other voter if to is "".
func (m *Members) Transfer(ctx context.Context, to protocol.NodeID) error { return m.transfer(ctx, to) }

func (m *Members) transferHere(ctx context.Context, to protocol.NodeID) error {
	voters := m.c.Raft.Voters()
	switch _, member := m.c.Raft.View().Node(to); {
	case to == m.c.Node:
		return nil
	case to == "":
		i := slices.IndexFunc(voters, func(n protocol.NodeID) bool { return n != m.c.Node && m.c.Presence.Up(n) })
		if i < 0 {
			return fmt.Errorf("%w: no other voter on metadata answers", catalog.ErrUnsafe)
		}
		to = voters[i]
	case !slices.Contains(voters, to) && !member:
		return nodeMissing(to)
	case !slices.Contains(voters, to):
		return fmt.Errorf("%w: node %q has no vote on metadata", catalog.ErrUnsafe, to)
	case !m.c.Presence.Up(to):
		return fmt.Errorf("%w: node %q does not answer", catalog.ErrUnsafe, to)
	}
	return m.c.Raft.With(ctx, voterChange{yield, to}.apply)
}

func nodeMissing(node protocol.NodeID) error {
	return fmt.Errorf("%w: %q", catalog.ErrNodeMissing, node)
}

// Drain moves the leaders off a node and places nothing new there. A removal in progress
// continues. If drain is false, both the draining and the removal end.
func (m *Members) Drain(ctx context.Context, node protocol.NodeID, drain bool) error {
	n, member := m.c.Raft.View().Node(node)
	return m.c.Raft.Do(ctx, &catalog.MarkNode{ID: node, Draining: drain, Leaving: drain && member && n.Leaving})
}

// DrainKeepingService is Drain or Remove, but refuses to leave no node that serves clients.
func (m *Members) DrainKeepingService(ctx context.Context, command *catalog.DrainNodes) error {
	return m.drain(ctx, *command)
}

func (m *Members) drainHere(ctx context.Context, command catalog.DrainNodes) error {
	if command.Leaving {
		if err := m.CanRemove(command.IDs...); err != nil {
			return err
		}
	}
	return m.c.Raft.Do(ctx, &command)
}
