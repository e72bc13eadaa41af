package cluster

import (
	"context"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/election"
	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/replication/protocol"
)

// The errors that callers tell apart, beside the catalog's. Package metaraft describes them.
var (
	ErrUnavailable  = metaraft.ErrUnavailable
	ErrNoLeader     = metaraft.ErrNoLeader
	ErrStopped      = metaraft.ErrStopped
	ErrDisk         = metaraft.ErrDisk
	ErrRemoved      = metaraft.ErrRemoved
	ErrOldCopy      = metaraft.ErrOldCopy
	ErrTwin         = metaraft.ErrTwin
	ErrOtherCluster = metaraft.ErrOtherCluster
)

// Cluster is this node's access to the metadata. It is safe for concurrent use.
type Cluster struct {
	node       protocol.NodeID
	log        hclog.Logger
	keepMillis int64                                                    // Config.UndeleteWindow
	deleting   func(context.Context, []*catalog.Stream, Finality) error // Config.Deleting

	identity     *identity.Store
	addresses    *identity.AddressBook
	presence     *identity.Presence
	gossip       *gossip.Gossip
	raft         *metaraft.Raft
	local        *membership.Local
	members      *membership.Members
	coordinator  *election.Coordinator
	resignations *election.Resignations
	awaitLeaders func(context.Context, metaraft.None) error
	uneven       metaraft.Call[metaraft.None, bool]
	reachOf      func(context.Context, protocol.NodeID) (reachAnswer, error)
	creator      *creator
	proposer     *proposer
	surveyor     *surveyor
	groups       *groups
	heartbeats   *heartbeats
	kafkaChanges kafkaChanges
	deletions    deletions
	stale        atomic.Bool

	life   context.Context // ends with stop
	stop   context.CancelFunc
	tasks  sync.WaitGroup
	closed sync.Once
}

// View returns the catalog as this node knows it now. The caller must not change it.
func (c *Cluster) View() *catalog.State { return c.raft.View() }

// Current waits until View shows all that was committed before the call.
func (c *Cluster) Current(ctx context.Context) error { return c.raft.Current(ctx) }

// CatchUp is like Current, but writes nothing and needs no leader. So it works on full disks.
func (c *Cluster) CatchUp(ctx context.Context) error { return c.raft.CatchUp(ctx) }

// Subscribe reports all changes in order, once View shows them. notify runs on raft's goroutine
// under a lock: it must not block, subscribe or cancel.
func (c *Cluster) Subscribe(notify func([]catalog.Change)) (cancel func()) {
	return c.raft.Subscribe(notify)
}

// Propose applies any command; see metaraft.Raft.Propose.
func (c *Cluster) Propose(ctx context.Context, body catalog.Body) (catalog.Result, error) {
	_ = c.announceDeletion(ctx, body, Undoable) // an undoable deletion is never refused
	result, err := c.raft.Propose(ctx, body)
	if changesDefinitions(body) && slices.ContainsFunc(result.Outcomes, func(o catalog.Outcome) bool { return o.Refusal == nil }) {
		err = c.propagateUnless(ctx, err)
	}
	return result, err
}

// ID returns the cluster's id.
func (c *Cluster) ID() string { return c.identity.Get().Cluster }

// Node returns this node's name.
func (c *Cluster) Node() protocol.NodeID { return c.node }

// Members returns the calls that list, drain and remove nodes.
func (c *Cluster) Members() *membership.Members { return c.members }

// Entered tells whether View lists this node with its current data directory.
func (c *Cluster) Entered() bool {
	n, ok := c.View().Node(c.node)
	return ok && n.Disk == c.identity.Get().Disk
}

// Up tells whether a node answers, as this one sees it.
func (c *Cluster) Up(node protocol.NodeID) bool { return node == c.node || c.presence.Up(node) }

// departed reports whether this node is removed, or about to be. The others may cut its links before it hears of its removal.
func (c *Cluster) departed() bool {
	return c.members.Removed() || slices.Contains(catalog.Departed(c.View()), c.node)
}

// Leader returns the leader of the metadata, as far as this node knows.
func (c *Cluster) Leader() (protocol.NodeID, bool) { return c.raft.Leader() }

// RaftStatus is this node's own view of the metadata's raft.
type RaftStatus struct {
	Term, Applied    uint64
	Leads, HasLeader bool
}

// RaftStatus returns this node's state in the metadata raft. It never blocks.
func (c *Cluster) RaftStatus() RaftStatus {
	leader, known := c.raft.Leader()
	return RaftStatus{Term: c.raft.Instance().CurrentTerm(), Applied: c.raft.Applied(), Leads: leader == c.node, HasLeader: known}
}

// Contact returns the time since this node last heard from the leader of the metadata. It is 0 on
// the leader, even on a partitioned one until its lease ends. It is endless on a leaving node whose
// link the leader has cut, because changes stop waiting for a node the moment it is removed.
func (c *Cluster) Contact() time.Duration {
	if c.raft.Leads() {
		return 0
	}
	if leader, _ := c.Leader(); !c.presence.Linked(leader) && c.departed() {
		return math.MaxInt64
	}
	return time.Since(c.raft.Instance().LastContact())
}

// Failed is closed when the metadata has failed. Err then says why.
func (c *Cluster) Failed() <-chan struct{} { return c.raft.Failed() }

// Err returns what made the metadata fail, or nil.
func (c *Cluster) Err() error { return c.raft.Err() }

// Leave ends gossip, so that the others count this node as gone sooner. A node does this when its
// disk has failed. The caller closes the links.
func (c *Cluster) Leave() { c.gossip.Close() }

// Clocks estimates the current time on each member that has answered a ping lately.
func (c *Cluster) Clocks() map[protocol.NodeID]time.Time { return c.gossip.Clocks() }
