package sim

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
)

// copiesEvery is how often a seed has racks, replaces the replicas of nodes that stay away,
// and may lose a machine for good. The other seeds run the reconciler too, but only an operator
// takes replicas away there.
const copiesEvery = 4

// The reconciler's times are shorter than a real node's, because a run lasts only seconds.
const (
	reconcileEvery               = 100 * millisecond
	steadyAfter    protocol.Tick = 200
)

// drawCopies makes a run in which copies go missing.
func (w *World) drawCopies() {
	o := &w.opts
	if o.nodes == 1 || o.faultless {
		return
	}
	o.evens = w.seed/copiesEvery%2 == 1
	o.replaceAfter = w.between(200*millisecond, 2*second)
	if w.chance(700) {
		for range o.nodes {
			o.racks = append(o.racks, string(rune('a'+w.rng.IntN(3))))
		}
	}
	if w.chance(500) {
		o.countEvery = w.between(500*millisecond, 3*second)
	}
	if w.chance(600) {
		// The lost machine is the one failure that three replicas can bear.
		o.vanishEvery = w.between(300*millisecond, 2*second)
		o.diskEvery = 0
		o.rotEvery = 0
		o.leaveEvery = 0
	}
}

// rack returns a node's rack, or "" in a run without racks.
func (n *node) rack() string {
	if racks := n.w.opts.racks; racks != nil {
		return racks[n.index]
	}
	return ""
}

// reconcile gives streams their wanted replicas, now and again.
func (ts *metaTermState) reconcile() {
	if !ts.lives() {
		return
	}
	if ts.m.w.opts.evens {
		sizes := ts.measure()
		ts.reconciler.SeeSizes(sizes)
		ts.plan.SetSizes(sizes)
	}
	steps := ts.reconciler.Next(ts.n.view, ts.n.seesUp, ts.tick())
	ts.proposeReconciled(planner.Commands(&steps))
}

// measure makes sizes up. While the faults last, one disk after the other is nearly full, so
// replicas keep moving.
func (ts *metaTermState) measure() *planner.Sizes {
	const streamBytes, fullFor = 1 << 20, 700 * millisecond
	w := ts.m.w
	reports := map[protocol.NodeID]planner.Usage{}
	for _, n := range w.nodes {
		u := planner.Usage{FreeSpace: 100 * streamBytes}
		if !w.calm && int(w.now/fullFor)%len(w.nodes) == n.index {
			u.FreeSpace = 0
		}
		for _, i := range ts.n.view.Held(n.id) {
			u.Replicas = append(u.Replicas, planner.Size{Stream: i, Bytes: streamBytes})
		}
		if ts.n.seesUp(n.id) {
			reports[n.id] = u
		}
	}
	return planner.NewSizes(ts.n.view.Version(), reports)
}

func (ts *metaTermState) proposeReconciled(commands []planner.Command) {
	if len(commands) == 0 {
		ts.m.w.after(reconcileEvery, ts.reconcile)
		return
	}
	ts.m.call(ts.n, commands[0].Body, ts.lives, func(catalog.Result) { ts.proposeReconciled(commands[1:]) })
}

// markReconciled notes why the cluster has added a replica by itself.
func (w *World) markReconciled(a catalog.Added, before *catalog.State) {
	from, _ := before.Node(a.Instead)
	switch to, _ := before.Node(a.Node); {
	case from == nil:
		w.reach(markCopyAdded)
	case from.Leaving:
	case w.vanished(from.ID):
		w.reach(markCopyReplaced)
	case from.Rack != to.Rack && w.node(from.ID).up:
		w.reach(markRackChanged)
	case w.opts.evens && w.node(from.ID).up:
		w.reach(markEvened)
	}
}

// vanishOne takes a machine away for good. Sometimes an operator replaces it.
func (fl *faults) vanishOne() {
	w := fl.w
	n := w.anyNode()
	if fl.vanished != nil || !fl.maySpareDisk(n) {
		return
	}
	w.log("vanish", "%s", n.id)
	w.reach(markVanished)
	fl.vanished = n
	n.crash()
	w.operators.replacing = w.chance(400)
	if w.operators.replacing {
		w.after(w.between(0, 2*second), func() { w.operators.removeVanished(n) })
	}
}

func (w *World) vanished(id protocol.NodeID) bool { return w.faults.vanished == w.node(id) }

// removeVanished asks for a dead node's removal until it is no member.
func (op *operators) removeVanished(n *node) {
	w := op.w
	m, member := w.raft.truth.Node(n.id)
	if !member || !w.vanished(n.id) {
		return
	}
	if leader := w.raft.leader; leader != nil && w.raft.leads(leader) && !m.Leaving {
		w.log("leave", "%s", n.id)
		w.meta.call(leader, &catalog.MarkNode{ID: n.id, Draining: true, Leaving: true}, func() bool { return w.vanished(n.id) }, func(catalog.Result) {})
	}
	w.after(300*millisecond, func() { op.removeVanished(n) })
}

// countOne changes the number of replicas that a stream should have.
func (op *operators) countOne() {
	w := op.w
	o := &op.w.opts
	fewest := int64(3)
	if o.vanishEvery+o.rotEvery+o.wipeEvery+o.replaceEvery+o.journalEvery+o.diskEvery == 0 {
		fewest = 1 // no copy is ever lost
	}
	s := w.anyStream()
	wanted := int(w.between(fewest, 5))
	op.operate(func(*node) catalog.Body {
		w.log("count", "s%d wants %d", s.index, wanted)
		return &catalog.WantCopies{Streams: []catalog.Count{{Stream: s.inc, Wanted: wanted}}}
	})
}

// staying counts a stream's replicas that are not leaving.
func staying(c *catalog.Stream) (n int) {
	for _, r := range c.Replicas {
		if !r.Leaving {
			n++
		}
	}
	return n
}

// miscounted returns how a stream's replicas differ from the wanted ones, or "". A stream may lack
// a live replica, or have two in a rack, only if no node could help it.
func (op *operators) miscounted(s *stream, c *catalog.Stream) string {
	w := op.w
	if c.WantedCopies() != s.want || len(c.Replicas) > s.want {
		return fmt.Sprintf("%s has %d replicas and wants %d; operators want %d", s, len(c.Replicas), c.WantedCopies(), s.want)
	}
	live := 0
	inRack := map[string]int{}
	fullest := 0
	for _, r := range c.Replicas {
		if n := w.node(r.Node); !w.vanished(n.id) {
			live++
			inRack[n.rack()]++
			fullest = max(fullest, inRack[n.rack()])
		}
	}
	for m := range w.raft.truth.Nodes() {
		switch {
		case m.Draining || w.vanished(m.ID) || slices.Contains(c.Voters(), m.ID):
		case live < s.want:
			return fmt.Sprintf("%s has %d live replicas of %d, and %s is free", s, live, s.want, m.ID)
		case m.Rack != "" && !c.Copies.Placed && inRack[m.Rack]+1 < fullest:
			return fmt.Sprintf("%s has %d replicas in one rack, and %s is free in rack %s", s, fullest, m.ID, m.Rack)
		}
	}
	return ""
}
