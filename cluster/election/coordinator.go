package election

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/identity"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Fencer reaches the replicas of any node. Its methods may be called concurrently, and return soon
// after ctx ends. Fence and Install return one answer for each request, in order, or one error if
// the node could not be reached.
type Fencer interface {
	// Fence makes replicas refuse all but their streams' newest epochs, and report the ends of
	// their logs (rules A2, A3 in replication/PROTOCOL.md). The node creates replicas that it
	// does not have yet.
	Fence(ctx context.Context, node protocol.NodeID, requests []planner.FenceRequest) ([]planner.FenceAnswer, error)
	// Install tells replicas that they lead (A5). An answer is nil if the replica leads the
	// epoch, and planner.ErrVoid if it never will. Any other error allows a retry.
	Install(ctx context.Context, node protocol.NodeID, installations []planner.Installation) ([]error, error)
	// HandOver makes a leader stop accepting messages and commit all that it has (D4). It returns nil once the
	// successor holds everything durably. The leader then accepts nothing until it learns of the next epoch or
	// times out. After an error it continues to lead.
	HandOver(ctx context.Context, handover planner.Handover) error
}

// Coordinator exists on every node, and is active during Run. It is safe for concurrent use.
type Coordinator struct {
	// BalanceDelay is how long the nodes must have been unchanged before leaders are spread, or 0
	// for never. LowDisks returns the nodes that should get none. Disks returns the state of all
	// unhealthy disks. Set all three before Run.
	BalanceDelay time.Duration
	LowDisks     func() map[protocol.NodeID]bool
	Disks        func() map[protocol.NodeID]disks.State

	// ReplaceAfter is how long a node must be gone before its replicas are replaced, or 0 for
	// never. Set it before Run.
	ReplaceAfter time.Duration
	// Lookup reports lag and damage of the copies of a stream. Set it before Run.
	Lookup catalog.Lookup
	// Balancing says when replicas are rebalanced, and Usage asks a node for the sizes of its replicas. Set
	// both before Run.
	Balancing planner.Balancing
	Usage     func(context.Context, protocol.NodeID) (planner.Usage, error)

	raft     *metaraft.Raft
	presence *identity.Presence
	fencer   Fencer
	log      hclog.Logger
	wake     metaraft.Signal
	sizes    atomic.Pointer[planner.Sizes]

	mu      sync.Mutex // guards all below; raft's goroutine takes it, so never wait under it
	running bool
	events  []event
	waiters map[chunk.Incarnation][]*waiter
}

// event runs on the loop's goroutine, before the next round.
type event func(*planner.Planner, *catalog.State)

// New makes an inactive Coordinator.
func New(r *metaraft.Raft, p *identity.Presence, fencer Fencer, log hclog.Logger) *Coordinator {
	return &Coordinator{raft: r, presence: p, fencer: fencer, log: log, wake: metaraft.NewSignal(), waiters: map[chunk.Incarnation][]*waiter{}}
}

// Run coordinates until ctx ends. This node must lead the metadata and have applied all entries.
func (c *Coordinator) Run(ctx context.Context) {
	t := &term{
		c: c, ctx: ctx, plan: planner.New(), start: time.Now(),
		leaderless: map[chunk.Incarnation]*outage{}, moves: map[chunk.Incarnation]*move{},
		reconciler: planner.Reconciler{
			ReplaceAfter: protocol.Tick(c.ReplaceAfter.Milliseconds()), SteadyAfter: planner.SteadyAfter, Lookup: c.Lookup, Balancing: c.Balancing,
		},
	}
	defer t.calls.Wait()
	t.calls.Go(func() { c.keepMeasuring(ctx) })
	c.setRunning(true)
	defer c.setRunning(false)
	defer c.raft.Subscribe(func(changes []catalog.Change) { c.touch(planner.Affected(c.raft.View(), changes)) })()
	for n := range c.raft.View().Nodes() {
		c.PresenceChanged(n.ID)
	}
	c.DisksChanged()
	c.post((*planner.Planner).Sweep)
	var balance <-chan time.Time
	if c.BalanceDelay > 0 {
		balance = time.Tick(time.Duration(planner.BalanceEvery) * time.Millisecond)
	}
	reconcile := time.Tick(time.Duration(planner.ReconcileEvery) * time.Millisecond)
	for sweep := time.Tick(time.Duration(planner.SweepEvery) * time.Millisecond); ; {
		select {
		case <-c.wake:
		case <-t.timer():
		case <-balance:
			c.post(t.balance) // after the events that are queued
		case <-reconcile:
			t.reconcile()
		case <-sweep:
			t.plan.Sweep(c.raft.View())
			t.plan.Touch(c.awaited()...) // these streams may no longer exist
		case <-ctx.Done():
			return
		}
		t.round()
	}
}

// setRunning opens or closes the inbox. It fails all waiting calls with ErrNotLeader, so that their
// callers retry at the next leader of the metadata.
func (c *Coordinator) setRunning(running bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.running = running
	c.events = nil
	for _, waiters := range c.waiters {
		for _, w := range waiters {
			w.released <- metaraft.ErrNotLeader
		}
	}
	clear(c.waiters)
}

// post queues an event. It returns false if the coordinator is not active.
func (c *Coordinator) post(e event) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running {
		c.events = append(c.events, e)
		c.wake.Notify()
	}
	return c.running
}

func (c *Coordinator) takeEvents() (events []event) {
	c.mu.Lock()
	defer c.mu.Unlock()
	events = c.events
	c.events = nil
	return events
}

func (c *Coordinator) touch(streams []chunk.Incarnation) {
	if len(streams) > 0 {
		c.post(func(p *planner.Planner, _ *catalog.State) { p.Touch(streams...) })
	}
}

// PresenceChanged reports that a node has gone or returned. The loop reads the state itself, so
// the order of concurrent reports does not matter.
func (c *Coordinator) PresenceChanged(node protocol.NodeID) {
	c.post(func(p *planner.Planner, view *catalog.State) {
		is := planner.Gone
		if c.presence.Up(node) {
			is = planner.Up
		}
		p.SetPresence(view, node, is)
	})
}

// DisksChanged reports that Disks has a new answer.
func (c *Coordinator) DisksChanged() {
	c.post(func(p *planner.Planner, view *catalog.State) { p.SetDisks(view, c.Disks()) })
}

// Restarted reports that a node runs a new process.
func (c *Coordinator) Restarted(node protocol.NodeID) {
	c.post(func(p *planner.Planner, view *catalog.State) { p.Restarted(view, node) })
}
