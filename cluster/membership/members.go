package membership

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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

	admit            func(context.Context, applicant) error
	transfer, remove func(context.Context, protocol.NodeID) error
	removeAll        func(context.Context, []protocol.NodeID) error
	drain            func(context.Context, catalog.DrainNodes) error
	overview         metaraft.Call[metaraft.None, Overview]
}

func newMembers(c *Config, p *peers) *Members {
	m := &Members{c: c, peers: p, wake: metaraft.NewSignal()}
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
	return o
}

func (m *Members) overviewHere(context.Context, metaraft.None) (Overview, error) {
	if !m.c.Raft.Leads() {
		return Overview{}, metaraft.ErrNotLeader
	}
	o := m.localOverview()
	o.Seen = true
	return o, nil
}

func (m *Members) localOverview() Overview {
	leader, _ := m.c.Raft.Leader()
	o := Overview{Cluster: m.c.Identity.Get().Cluster, Leader: leader, Term: m.c.Raft.Instance().CurrentTerm()}
	voters := votersOf(m.servers())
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
func (m *Members) Removed() bool {
	if !m.peers.entered.Load() {
		return false
	}
	_, member := m.c.Raft.View().Node(m.c.Node)
	return !member || m.peers.forgotten.Load()
}

// NoMajority explains why the metadata has no majority, or returns "". It returns "" if a majority of raft's
// voters is up. Otherwise it names the missing ones, and no stream can get a leader. On a node that was
// removed from the cluster it always returns "". NoMajority never waits for raft, the disk or another node.
func (m *Members) NoMajority() string {
	if m.c.Network == nil || !m.peers.entered.Load() || m.Removed() {
		return ""
	}
	voters := votersOf(m.servers())
	missing := slices.DeleteFunc(slices.Sorted(slices.Values(voters)), m.c.Presence.Up)
	if here := len(voters) - len(missing); len(missing) > 0 && 2*here <= len(voters) {
		return fmt.Sprintf("only %d of %d nodes that vote on metadata are here; missing: %s", here, len(voters), commaList(missing))
	}
	return ""
}

// Transfer moves the leadership of the metadata to a node, or to any other voter if to is "".
func (m *Members) Transfer(ctx context.Context, to protocol.NodeID) error { return m.transfer(ctx, to) }

func (m *Members) transferHere(ctx context.Context, to protocol.NodeID) error {
	voters := votersOf(m.servers())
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

// Meet exchanges addresses with the node at addr. It reconnects two members that have lost each
// other's addresses.
func (m *Members) Meet(ctx context.Context, addr string) (protocol.NodeID, error) {
	if m.c.Network == nil {
		return "", fmt.Errorf("%w: this node has no way to talk to others; give it cluster.secret_file or node.tls.cert", catalog.ErrBadArgument)
	}
	r, err := m.peers.oneShotRPC(ctx, addr, question{Ask: askHello})
	switch cluster := m.c.Identity.Get().Cluster; {
	case isPermanent(err):
		return "", err
	case err != nil:
		return "", fmt.Errorf("%w: %s: %w", metaraft.ErrUnavailable, addr, err)
	case r.Me.Cluster != cluster:
		return "", fmt.Errorf("%w: node %q at %s is of cluster %q, this one of %q", metaraft.ErrOtherCluster, r.Me.Node, addr, r.Me.Cluster, cluster)
	}
	return r.Me.Node, nil
}

// Drain moves the leaders off a node and places nothing new there. A removal in progress
// continues. If drain is false, both the draining and the removal end.
func (m *Members) Drain(ctx context.Context, node protocol.NodeID, drain bool) error {
	n, member := m.c.Raft.View().Node(node)
	return m.c.Raft.Do(ctx, &catalog.MarkNode{ID: node, Draining: drain, Leaving: drain && member && n.Leaving})
}

// DrainKeepingService is Drain or Remove, but refuses to leave no node that serves clients. It needs Release07.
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

// Remove starts to take nodes out of the cluster: their replicas move to other nodes, and then their
// membership ends. They need not be up. Remove refuses all of them if the metadata or a stream would
// lose its majority. Several nodes need Release04.
func (m *Members) Remove(ctx context.Context, nodes ...protocol.NodeID) error {
	if len(nodes) == 1 {
		return m.remove(ctx, nodes[0])
	}
	if err := m.c.Raft.View().Requires(catalog.Release04); err != nil {
		return err
	}
	return m.removeAll(ctx, nodes)
}

// removeAllHere drains the nodes first, so that no replica is copied from one of them to another.
// Each node is marked by a command of its own. After an error some may be set, and a repetition sets
// the rest.
func (m *Members) removeAllHere(ctx context.Context, nodes []protocol.NodeID) error {
	if err := m.CanRemove(nodes...); err != nil {
		return err
	}
	var drains, removals []catalog.Body
	for _, node := range nodes {
		drains = append(drains, &catalog.MarkNode{ID: node, Draining: true, Leaving: m.c.Raft.View().Leaving(node)})
		removals = append(removals, &catalog.MarkNode{ID: node, Draining: true, Leaving: true})
	}
	results, err := m.c.Raft.ProposeAll(ctx, append(drains, removals...))
	for _, r := range results {
		if refusal := r.Err(); !errors.Is(refusal, catalog.ErrNodeMissing) { // such a node has just left
			err = cmp.Or(err, refusal)
		}
	}
	return err
}

func (m *Members) removeHere(ctx context.Context, node protocol.NodeID) error {
	if err := m.CanRemove(node); err != nil {
		return err
	}
	return m.c.Raft.Do(ctx, &catalog.MarkNode{ID: node, Draining: true, Leaving: true})
}

// CanRemove says why too few nodes answer to remove some, as this node sees them, or returns nil.
func (m *Members) CanRemove(nodes ...protocol.NodeID) error {
	view := m.c.Raft.View()
	for _, node := range nodes {
		if err := m.canRemoveOne(view, node); err != nil {
			return err
		}
	}
	staying := 0
	up := 0
	for n := range view.Nodes() {
		if n.Leaving || slices.Contains(nodes, n.ID) {
			continue
		}
		staying++
		if m.c.Presence.Up(n.ID) {
			up++
		}
	}
	if len(nodes) > 1 && 2*up <= staying { // any of them may come to vote
		return fmt.Errorf("%w: without %s the metadata could not change any more: %d nodes would be left, and %d of them answer",
			catalog.ErrUnsafe, commaList(nodes), staying, up)
	}
	return nil
}

func (m *Members) canRemoveOne(view *catalog.State, node protocol.NodeID) error {
	if _, ok := view.Node(node); !ok {
		return nodeMissing(node)
	}
	if err := catalog.MajorityWithout(votersOf(m.servers()), node, m.c.Presence.Up); err != nil {
		return fmt.Errorf("%w: without %q the metadata could not change any more: %w", catalog.ErrUnsafe, node, err)
	}
	if streams := view.LostWithout(node, m.c.Presence.Up); len(streams) > 0 {
		return fmt.Errorf("%w: without %q these streams have too few replicas that answer: %s", catalog.ErrUnsafe, node, some(streams))
	}
	return nil
}

// some lists the first few names and counts the rest.
func some(names []string) string {
	const most = 5
	slices.Sort(names)
	if len(names) <= most {
		return strings.Join(names, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(names[:most], ", "), len(names)-most)
}

// FinishRemovals runs on the leader. It ends the membership of leaving nodes that hold no replica.
func (m *Members) FinishRemovals(ctx context.Context) {
	for _, node := range catalog.Departed(m.c.Raft.View()) {
		if node == m.c.Node {
			_ = m.transferHere(ctx, "") // the next leader removes it
			return
		}
		// Other nodes may have failed since Remove checked this.
		if catalog.MajorityWithout(votersOf(m.servers()), node, m.c.Presence.Reachable) != nil {
			continue
		}
		switch err := m.endMembership(ctx, node); {
		case err == nil:
			m.c.Log.Info("a node was removed", "node", node)
		case ctx.Err() != nil:
			return // the next leader removes it
		case !errors.Is(err, catalog.ErrNodeMissing):
			m.c.Log.Warn("a node could not be removed; it will be tried again", "node", node, "error", err)
			return
		}
	}
}

// endMembership takes a node's vote away first. A removed node loses its connections, so raft could lack the
// quorum to drop it afterwards.
func (m *Members) endMembership(ctx context.Context, node protocol.NodeID) error {
	if slices.Contains(votersOf(m.servers()), node) {
		if err := m.c.Raft.With(ctx, voterChange{demote, node}.apply); err != nil {
			return err
		}
	}
	return m.c.Raft.Do(ctx, &catalog.RemoveNode{ID: node})
}
