package planner

import (
	"maps"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

const (
	// ReconcileEvery is how often the caller runs Reconciler.Next.
	ReconcileEvery protocol.Tick = 500
	// SteadyAfter is how long a node must have been up before it gets a copy. A leader of the
	// metadata that has just started takes a dead node for up during its first two seconds.
	SteadyAfter protocol.Tick = 3_000

	// A copy that is given up frees the room that it took. So its node rests for restFirst before
	// it gets another. That is short, because another program may have filled the disk. The rest
	// grows each time up to restMost, because the copy may never fit.
	restFirst  protocol.Tick = 15_000
	restGrowth               = 4
	restMost                 = 1024 * restFirst
)

// Reconciler times the nodes for Reconcile during one raft term. A new term starts all
// times again: its leader may itself have been cut off, and have taken healthy nodes for gone.
type Reconciler struct {
	// ReplaceAfter is how long a node must be down before its replicas are replaced. 0 is never.
	ReplaceAfter protocol.Tick
	// SteadyAfter is how long a node must be up before it gets a replica.
	SteadyAfter protocol.Tick
	// Lookup, if set, reports on the copies of a stream that has too many.
	Lookup catalog.Lookup

	nodes map[protocol.NodeID]spell
	disks map[protocol.NodeID]disks.State
	// idle and standing are the inputs of the last call, if it found nothing to do.
	idle     *catalog.State
	standing map[protocol.NodeID]Standing
}

// spell is a time in which a node has been up, or down, without a break.
type spell struct {
	up    bool
	since protocol.Tick
	rest  rest // outlasts the spell
}

// rest is a time in which a node gets no copy, because its disk became full during one.
type rest struct {
	length, until protocol.Tick
	retrying      bool // copies run again, and have had room so far
}

// after returns the rest of a node that is seen in the given state.
func (r rest) after(hasRoom, copying bool, now protocol.Tick) rest {
	switch {
	case copying && !hasRoom:
		return r.renewed(now)
	case copying && now >= r.until:
		r.retrying = true
	case r.retrying && hasRoom: // the copies did fit
		return rest{}
	}
	return r
}

// renewed returns the rest of a node whose disk is too full for its copies now.
func (r rest) renewed(now protocol.Tick) rest {
	switch {
	case r.length == 0 || now >= r.until+restMost:
		r.length = restFirst
	case now >= r.until:
		r.length = min(restGrowth*r.length, restMost)
	}
	return rest{length: r.length, until: now + r.length}
}

// SeeDisks notes the state of all disks. A node that is missing from states has a sound one.
func (r *Reconciler) SeeDisks(states map[protocol.NodeID]disks.State) { r.disks = states }

// Rest returns how much longer a node gets no copy, because one did not fit on its disk.
func (r *Reconciler) Rest(node protocol.NodeID, now protocol.Tick) protocol.Tick {
	return max(r.nodes[node].rest.until, now) - now
}

// Next returns the changes of replicas that should start now. The caller proposes their Commands.
func (r *Reconciler) Next(view *catalog.State, up func(protocol.NodeID) bool, now protocol.Tick) Steps {
	nodes, standing := map[protocol.NodeID]spell{}, map[protocol.NodeID]Standing{}
	for n := range view.Nodes() {
		s, known := r.nodes[n.ID]
		if is := up(n.ID); !known || s.up != is {
			s.up, s.since = is, now
		}
		disk := r.disks[n.ID]
		s.rest = s.rest.after(disk.HasRoom(), view.Load(n.ID).Learners > 0, now)
		nodes[n.ID], standing[n.ID] = s, r.standingOf(s, disk, now)
	}
	r.nodes = nodes
	if view == r.idle && maps.Equal(standing, r.standing) {
		return Steps{}
	}
	surveyed := false // findings change although the catalog does not
	steps := Reconcile(view, standing, func(s *catalog.Stream) (catalog.Findings, bool) {
		surveyed = true
		if r.Lookup == nil {
			return nil, true
		}
		return r.Lookup(s)
	})
	r.idle = nil
	r.standing = standing
	if steps.Empty() && !surveyed {
		r.idle = view
	}
	return steps
}

func (r *Reconciler) standingOf(s spell, disk disks.State, now protocol.Tick) Standing {
	switch {
	case !s.up && r.ReplaceAfter > 0 && now >= s.since+r.ReplaceAfter:
		return NodeLost
	case !s.up:
		return NodeDown
	case !disk.HasRoom():
		return NodeFull
	case disk.Shunned() || now < s.rest.until || now < s.since+r.SteadyAfter:
		return NodeUnfit
	}
	return NodeReady
}
