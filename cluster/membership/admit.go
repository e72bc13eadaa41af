package membership

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// applicant is a new or restarted node that asks to be admitted.
type applicant struct {
	Node    catalog.PutNode `json:"node"`
	Boot    string          `json:"boot"`
	Cluster string          `json:"cluster,omitempty"` // "" if it has never been a member
}

// tooOldError refuses a node whose release is too old for the cluster. It wraps ErrRemoved, because
// nodes of every release end their start at that error and show its text.
type tooOldError struct{ error }

func (tooOldError) Unwrap() error { return metaraft.ErrRemoved }

// admitHere runs on the leader. It records a node in the catalog; Run then adds it to raft.
func (m *Members) admitHere(ctx context.Context, a applicant) error {
	// This comes before the barrier, because a refused node asks often, and each barrier writes to the log.
	if m.isNewcomer(a) {
		if err := m.c.checkTakesNewcomers(); err != nil {
			return err
		}
		if err := m.checkReachable(ctx, a); err != nil {
			return err
		}
	}
	// The decision needs all earlier entries, applied without a failure.
	if err := cmp.Or(m.c.Raft.Barrier(ctx), m.c.Raft.Err()); err != nil {
		return err
	}
	put := a.Node
	id := m.c.Identity.Get()
	if err := m.c.Raft.View().CheckNode(put.ID, put.Version); err != nil {
		return tooOldError{err}
	}
	founder := put.ID == id.Node && id.Founding // a cluster's first node is in raft before it is in the catalog
	switch old, ok := m.c.Raft.View().Node(put.ID); {
	case a.Cluster != "" && a.Cluster != id.Cluster:
		return fmt.Errorf("%w: node %q is of cluster %s, this is %s", metaraft.ErrOtherCluster, put.ID, a.Cluster, id.Cluster)
	case !ok && a.Cluster != "" && !founder:
		return removedError(put.ID)
	case ok && old.Disk != put.Disk:
		if err := m.dropOldDisk(ctx, put.ID, a.Boot); err != nil {
			return err
		}
		put.Replace = true
	}
	if err := m.peers.checkTwin(ctx, put.ID, a.Boot); err != nil {
		return err
	}
	if err := m.record(ctx, &put, a.Cluster == "" || founder); err != nil {
		return err
	}
	if err := m.raiseVersion(ctx); err != nil {
		return err
	}
	if put.ID != id.Node { // a new coordinator checks the replicas of its own node anyway
		m.c.Admitted(put.ID)
	}
	m.Wake()
	return nil
}

// isNewcomer reports whether an applicant would become a further member.
func (m *Members) isNewcomer(a applicant) bool {
	view := m.c.Raft.View()
	_, known := view.Node(a.Node.ID)
	return !known && a.Cluster == "" && a.Node.ID != m.c.Node && view.CheckNode(a.Node.ID, a.Node.Version) == nil
}

// checkReachable calls a new node back. If the leader can't, the node never gets the metadata. As a member it would
// still count towards the quorums of new streams and of a start.
func (m *Members) checkReachable(ctx context.Context, a applicant) error {
	addr := a.Node.Endpoints.Node
	r, err := m.peers.oneShotWithin(ctx, callBackTimeout, addr, question{Ask: askHello})
	if r.Me.Boot == a.Boot {
		return nil
	}
	why := "another process answers"
	if err != nil {
		why = err.Error() // not wrapped, because a stranger's refusal must not end the applicant's start
	}
	return fmt.Errorf("%q can't reach %q at %s: %s; check node.advertised, advertised.host and the firewall", m.c.Node, a.Node.ID, addr, why)
}

func removedError(node protocol.NodeID) error {
	return fmt.Errorf("%w: %q; to join anew, move its data directory away and start it with --join", metaraft.ErrRemoved, node)
}

// record proposes a node's entry, unless the catalog has it already. A PutNode also adds a node that
// the catalog lacks, so no removal may come between the look at the catalog and the commit.
func (m *Members) record(ctx context.Context, put *catalog.PutNode, mayBeNew bool) error {
	if err := m.changing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("%w: %w", metaraft.ErrUnavailable, err)
	}
	defer m.changing.Release(1)
	switch old, ok := m.c.Raft.View().Node(put.ID); {
	case !ok && !mayBeNew:
		return removedError(put.ID)
	case ok && listedAs(old, put):
		return nil
	}
	return m.c.Raft.Do(ctx, put)
}

// listedAs reports whether a registration would leave a member's entry unchanged.
func listedAs(n *catalog.Node, put *catalog.PutNode) bool {
	return n.Disk == put.Disk && n.Endpoints == put.Endpoints && n.Rack == put.Rack && n.Version == put.Version
}

// dropOldDisk removes a member from raft because it returns with another disk. Its votes and
// entries were on the old one, so raft must add it as a new server. The PutNode that follows
// makes its replicas non-voting (rule D1 in replication/PROTOCOL.md).
func (m *Members) dropOldDisk(ctx context.Context, node protocol.NodeID, boot string) error {
	if node == m.c.Node {
		return fmt.Errorf("%w: %q leads the metadata with another data directory", metaraft.ErrTwin, node)
	}
	if err := m.peers.checkTwin(ctx, node, boot); err != nil {
		return err
	}
	if m.c.Presence.Linked(node) {
		return fmt.Errorf("%w: %q is linked with another data directory; try again once it is gone", metaraft.ErrUnavailable, node)
	}
	up := func(n protocol.NodeID) bool { return n != node && m.c.Presence.Up(n) }
	if err := catalog.MajorityWithout(m.c.Raft.Voters(), node, up); err != nil {
		return fmt.Errorf("%w: %q comes with an empty disk: %w", catalog.ErrUnsafe, node, err)
	}
	if err := m.c.Raft.View().CanReplaceDisk(node); err != nil {
		return err
	}
	m.c.Log.Warn("a member comes back with another data directory: its replicas vote again once they have caught up", "node", node)
	return m.c.Raft.With(ctx, voterChange{dismiss, node}.apply)
}

// raiseVersion switches the cluster to the newest version that all members know. The leader calls
// it after each admission, and periodically in case that call was interrupted.
func (m *Members) raiseVersion(ctx context.Context) error {
	body := m.c.Raft.View().Raise()
	if body == nil {
		return nil
	}
	if raise, ok := body.(*catalog.RaiseVersion); ok && raise.To >= catalog.Release011 {
		raise.DecoyKey = make([]byte, catalog.DecoyKeyBytes)
		rand.Read(raise.DecoyKey) // never fails
	}
	err := m.c.Raft.Do(ctx, body)
	if errors.Is(err, catalog.ErrOldMember) {
		return nil // an older node has joined meanwhile
	}
	if err == nil {
		m.c.Log.Info("all nodes are upgraded", "to at least", catalog.ReleaseOf(m.c.Raft.View().Agreed()))
	}
	return err
}
