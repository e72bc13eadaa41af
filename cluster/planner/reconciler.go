package planner

import (
	"maps"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	// ReconcileEvery is how often the caller runs Reconciler.Next.
	ReconcileEvery protocol.Tick = 500
	// SteadyAfter is how long a node must have been up before it gets a copy. A leader of the
	// metadata that has just started takes a dead node for up during its first two seconds.
	SteadyAfter protocol.Tick = 3_000
)

// Reconciler times the nodes for catalog.Reconcile during one raft term. A new term starts all
// times again: its leader may itself have been cut off, and have taken healthy nodes for gone.
type Reconciler struct {
	// ReplaceAfter is how long a node must be down before its replicas are replaced. 0 is never.
	ReplaceAfter protocol.Tick
	// SteadyAfter is how long a node must be up before it gets a replica.
	SteadyAfter protocol.Tick

	nodes map[protocol.NodeID]spell
	// idle and standing are the inputs of the last call, if it found nothing to do.
	idle     *catalog.State
	standing map[protocol.NodeID]catalog.Standing
}

// spell is a time in which a node has been up, or down, without a break.
type spell struct {
	up    bool
	since protocol.Tick
}

// Next returns the changes of replicas that should start now. The caller proposes their Commands.
// unfit holds the nodes whose disks should get no replica.
func (r *Reconciler) Next(view *catalog.State, up func(protocol.NodeID) bool, unfit map[protocol.NodeID]bool, now protocol.Tick) catalog.Steps {
	nodes, standing := map[protocol.NodeID]spell{}, map[protocol.NodeID]catalog.Standing{}
	for n := range view.Nodes() {
		s, known := r.nodes[n.ID]
		if is := up(n.ID); !known || s.up != is {
			s = spell{is, now}
		}
		nodes[n.ID], standing[n.ID] = s, r.standingOf(s, unfit[n.ID], now)
	}
	r.nodes = nodes
	if view == r.idle && maps.Equal(standing, r.standing) {
		return catalog.Steps{}
	}
	steps := catalog.Reconcile(view, standing)
	if r.idle, r.standing = nil, standing; steps.Empty() {
		r.idle = view
	}
	return steps
}

func (r *Reconciler) standingOf(s spell, unfit bool, now protocol.Tick) catalog.Standing {
	switch {
	case !s.up && r.ReplaceAfter > 0 && now >= s.since+r.ReplaceAfter:
		return catalog.NodeLost
	case !s.up:
		return catalog.NodeDown
	case unfit || now < s.since+r.SteadyAfter:
		return catalog.NodeUnfit
	}
	return catalog.NodeReady
}
