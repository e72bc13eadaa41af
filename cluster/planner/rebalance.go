package planner

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// These constants throttle rebalancing. Every replica that is being copied to a node counts towards
// the limits, so rebalancing waits for repairs and leaves capacity for them.
const (
	// movesMax copies may run to one node, and as many from the leaders of one node.
	movesMax = catalog.LearnersMax / 2
	// moveBytesMax: a node takes on no further move while its copies have that size together.
	moveBytesMax = 1 << 30
)

// RebalanceOptions says how Reconcile weighs the nodes, and which moves it adds to its repairs.
type RebalanceOptions struct {
	Sizes *Sizes
	// RelieveFullDisks moves replicas off disks that are nearly full.
	RelieveFullDisks bool
	// Spread evens out the bytes and the numbers of replicas.
	Spread bool
	// MoveLeaders lets Spread move the replicas that lead, which makes their publishers reconnect.
	MoveLeaders bool
	// Earlier, if set, is an earlier catalog. Spread neither counts nor moves the streams that it
	// lacks, so that short-lived ones push no others around.
	Earlier *catalog.State
}

// rebalancer adds the moves that RebalanceOptions allow to the steps of one call of Reconcile.
type rebalancer struct {
	*reconciler
	*nodeLoads
	measure func(*load) float64
	nodes   []*load // the nodes that have been measured, from light to heavy by measure
	offers  map[*load][]movableReplica
	changed map[*catalog.Stream]bool // the streams that get no further move
	barred  map[route]bool
}

// movableReplica is a replica that may move.
type movableReplica struct {
	stream *catalog.Stream
	on     []*load // the nodes of all its replicas
	bytes  float64
	leads  bool
}

// keepsRacks tells whether a move lets no more of the stream's replicas share a rack.
func (o *movableReplica) keepsRacks(from, to *load) bool {
	more := 0
	for _, n := range o.on {
		switch {
		case n == from || n.Rack == "" || from.Rack == to.Rack:
		case n.Rack == to.Rack:
			more++
		case n.Rack == from.Rack:
			more--
		}
	}
	return more <= 0
}

// route is a move from a node to a rack. It is barred if, for every replica that the node offers,
// more of that stream's replicas would share a rack.
type route struct {
	from *load
	rack string
}

// startRebalance starts the moves that r.rebalance allows.
func (r *reconciler) startRebalance() {
	if !r.rebalance.RelieveFullDisks && !r.rebalance.Spread {
		return
	}
	e := newRebalancer(r)
	if r.rebalance.RelieveFullDisks {
		e.repeat(e.weight, e.relieve)
	}
	if !r.rebalance.Spread || r.removing() {
		return
	}
	e.ignoreYoung()
	// Even out the bytes first, and then the replica counts by moving small streams. Both passes
	// move replicas only from nodes above the mean to nodes below it, because any other move tends
	// to cause a second one. The last pass allows those other moves, once nothing else is left to
	// do.
	count := func(n *load) float64 { return n.replicas }
	heavier := e.acrossTheMean(e.weight)
	fuller := e.acrossTheMean(count)
	e.repeat(e.weight, e.spreader(func(from, to *load, x excess) bool { return x.fill > 0 && heavier(from, to) }))
	e.repeat(count, e.spreader(func(from, to *load, x excess) bool { return x.replicas > 0 && fuller(from, to) }))
	if r.copying == 0 || !r.paced {
		e.repeat(e.weight, e.spreader(func(_, _ *load, x excess) bool { return x.fill > 0 || x.replicas > 0 }))
	}
}

func (e *rebalancer) ignoreYoung() {
	earlier := e.rebalance.Earlier
	if earlier == nil {
		return
	}
	for s := range e.state.Streams() {
		if _, old := earlier.Incarnation(s.Incarnation); old {
			continue
		}
		e.changed[s] = true
		for _, x := range s.Replicas {
			if !x.Leaving {
				e.loads[x.Node].replicas--
			}
		}
	}
}

// removing tells whether a leaving node still gives its replicas away. The loads of
// the others are not known before that ends.
func (r *reconciler) removing() bool {
	for n := range r.state.Nodes() {
		if n.Leaving && r.state.Load(n.ID).Replicas > 0 {
			return true
		}
	}
	return false
}

func newRebalancer(r *reconciler) *rebalancer {
	e := &rebalancer{reconciler: r, nodeLoads: r.weigh(), offers: map[*load][]movableReplica{}, changed: map[*catalog.Stream]bool{}, barred: map[route]bool{}}
	for _, a := range r.steps.Added {
		s, _ := r.state.Incarnation(a.Stream)
		e.changed[s] = true
	}
	for n := range r.state.Nodes() {
		if e.sizes == nil || e.sizes.Has(n.ID) {
			e.nodes = append(e.nodes, e.loads[n.ID])
		}
	}
	for s := range r.state.Streams() {
		e.offer(s)
	}
	return e
}

// offer lets a stream's replicas move only if the stream is healthy, because during a move its quorum is
// three of four replicas.
func (e *rebalancer) offer(s *catalog.Stream) {
	if e.spares(s) || !s.Led() || !s.Stable() || s.Restoring() || len(s.Replicas) > s.WantedCopies() {
		return
	}
	size := e.sizes.stream(s.Incarnation)
	if e.sizes != nil && size.whole < len(s.Replicas) {
		return
	}
	on := make([]*load, len(s.Replicas))
	for i, x := range s.Replicas {
		on[i] = e.loads[x.Node]
		if on[i].Draining || !e.up(x.Node) {
			return
		}
	}
	for _, n := range on {
		if n.ID != s.Pinned && n.ID != s.Target {
			e.offers[n] = append(e.offers[n], movableReplica{s, on, size.bytes, n.ID == s.Leader.Node})
		}
	}
}

func (e *rebalancer) sort() {
	slices.SortFunc(e.nodes, func(a, b *load) int {
		if order := cmp.Compare(e.measure(a), e.measure(b)); order != 0 {
			return order
		}
		return cmp.Compare(a.ID, b.ID)
	})
}

// repeat lets the nodes give one replica away in turn, the heaviest first, until none can.
func (e *rebalancer) repeat(measure func(*load) float64, giveOne func(from *load) bool) {
	e.measure = measure
	e.sort()
	givers := slices.Clone(e.nodes)
	slices.Reverse(givers)
	for len(givers) > 0 {
		givers = slices.DeleteFunc(givers, func(n *load) bool { return len(e.offers[n]) == 0 || !giveOne(n) })
	}
}

// relieve moves the smallest replica off a disk that is nearly full. A stream that keeps growing
// thus ends up alone there, and stops no other. The new node stays clearly emptier than the old
// one was, so no replica comes back.
func (e *rebalancer) relieve(from *load) bool {
	if from.fill() <= fillHigh {
		return false
	}
	limit := min(from.fill()-(fillHigh-fillPreferredMax), 1)
	for _, to := range e.nodes {
		if e.moveBest(from, to, func(o movableReplica) float64 {
			if to.fillWith(o.bytes) > limit {
				return 0
			}
			return 1 / (1 + o.bytes)
		}) {
			return true
		}
	}
	return false
}

// spreader returns the step that moves a node's replica to the lightest node that gains by it.
func (e *rebalancer) spreader(allowed func(from, to *load, x excess) bool) func(from *load) bool {
	return func(from *load) bool {
		for _, to := range e.nodes {
			excess := excessOf(from, to)
			if !allowed(from, to, excess) {
				continue
			}
			if e.moveBest(from, to, func(o movableReplica) float64 {
				switch gain := e.gain(from, to, excess, o.bytes); {
				case to.fillWith(o.bytes) > fillPreferredMax:
					return 0
				case !o.leads:
					return gain
				case e.rebalance.MoveLeaders && !asksForLocal(o.stream.Arguments):
					return gain / 2
				}
				return 0
			}) {
				return true
			}
		}
		return false
	}
}

// acrossTheMean allows the moves from a node above the mean to one below it. Within a rack
// that is the rack's mean, because racks may differ for good.
func (e *rebalancer) acrossTheMean(measure func(*load) float64) func(from, to *load) bool {
	var all mean
	racks := map[string]mean{}
	for _, n := range e.nodes {
		if !n.Draining {
			all = all.with(measure(n))
			racks[n.Rack] = racks[n.Rack].with(measure(n))
		}
	}
	return func(from, to *load) bool {
		among := all
		if from.Rack == to.Rack {
			among = racks[from.Rack]
		}
		return measure(from) > among.value() && measure(to) < among.value()
	}
}

// moveBest moves the replica to which rate gives the highest score, and tells whether it
// rated any above 0.
func (e *rebalancer) moveBest(from, to *load, rate func(movableReplica) float64) bool {
	if from == to || e.eligibility[to.ID] != NodeReady || to.Draining || e.busy(e.filling[to.ID]) || !e.opens(from, to) {
		return false
	}
	var best *catalog.Stream
	highest := 0.0
	for _, o := range e.offers[from] {
		rating := rate(o)
		if s := o.stream; rating > highest && !slices.Contains(o.on, to) && o.keepsRacks(from, to) && !e.changed[s] && !e.busy(e.feeding[s.Leader.Node]) {
			best = s
			highest = rating
		}
	}
	if best == nil {
		return false
	}
	e.changed[best] = true
	e.add(best, to.ID, from.ID)
	e.sort()
	return true
}

// opens tells whether the racks allow any replica to go from one node to another.
func (e *rebalancer) opens(from, to *load) bool {
	way := route{from, to.Rack}
	barred, known := e.barred[way]
	if !known {
		barred = !slices.ContainsFunc(e.offers[from], func(o movableReplica) bool { return o.keepsRacks(from, to) })
		e.barred[way] = barred
	}
	return !barred
}

func (e *rebalancer) busy(c copiesInProgress) bool {
	return e.paced && (c.count >= movesMax || c.bytes >= moveBytesMax)
}

type mean struct{ sum, count float64 }

func (m mean) with(x float64) mean { return mean{m.sum + x, m.count + 1} }

func (m mean) value() float64 { return m.sum / max(m.count, 1) }

// BalanceReplicas returns the moves that follow a catalog.OrderBalance, one for each stream at most:
// first out of crowded racks, then those that rebalance the nodes. It ignores the limits on concurrent
// copies.
func BalanceReplicas(s *catalog.State, eligibility map[protocol.NodeID]Eligibility, sizes *Sizes) (moves []catalog.Move) {
	r := newReconciler(s, eligibility, catalog.NoFindings, RebalanceOptions{Sizes: sizes, RelieveFullDisks: true, Spread: true, MoveLeaders: true})
	r.paced = false
	r.spares = func(*catalog.Stream) bool { return false }
	for _, g := range r.mismatches() {
		if g.kind == crowding {
			r.close(g)
		}
	}
	r.startRebalance()
	for _, a := range r.steps.Added {
		moves = append(moves, catalog.Move{Stream: a.Stream, From: a.Instead, To: a.Node})
	}
	return moves
}

// Uneven tells whether the nodes stay uneven until an operator orders a balance. automatic says
// whether the cluster balances by itself. Even then it spares the streams from before 0.3,
// because the catalog does not know whether an operator has placed them.
func Uneven(s *catalog.State, eligibility map[protocol.NodeID]Eligibility, sizes *Sizes, automatic bool) bool {
	if sizes == nil || s.Balancing().Order != 0 {
		return false
	}
	r := newReconciler(s, eligibility, catalog.NoFindings, RebalanceOptions{Sizes: sizes, RelieveFullDisks: true, Spread: true, MoveLeaders: true})
	r.spares = func(s *catalog.Stream) bool {
		if s.Copies.Placed {
			return !s.Copies.Inherited || s.Copies.Moved
		}
		return automatic
	}
	r.startRebalance()
	return len(r.steps.Added) > 0
}
