package planner

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// nodeLoads weighs the nodes by two things: how full their disks are, and how many replicas they
// hold. Bytes alone would leave empty streams wherever they began, and counts alone fill one disk
// beside an empty one. Two separate rules would undo each other's moves. So there is one measure
// of unevenness, the sum over all nodes of
//
//	perByte × bytes² / capacity  +  perReplica × replicas²
//
// A new copy goes where it raises that sum least, and a replica moves only if that lowers it
// clearly. While the sizes stand still, the moves therefore come to an end.

const (
	// tolerance is the share by which two nodes may differ, so that changing sizes start no moves.
	tolerance = 0.06
	// countWeight makes a difference in bytes matter ten times as much as one in replicas.
	countWeight = 0.1
	// fillLeast is the mean fill below which bytes matter less and less. Nearly empty disks
	// differ widely, and that harms nobody.
	fillLeast = 0.125
	// fillPreferredMax is the fill up to which a node gets replicas that could as well be elsewhere.
	fillPreferredMax = 0.8
	// fillHigh is the fill from which a node gives replicas away to protect their streams.
	fillHigh = 0.9
)

// load is what one node will hold when the changes under way have ended.
type load struct {
	*catalog.Node
	space
	replicas float64
	outgoing float64 // the bytes of leaving replicas, which are still on the disk
}

// fillWith returns the highest fill that the node reaches if it gets another replica.
func (n *load) fillWith(bytes float64) float64 {
	return space{n.capacity, n.bytes + n.outgoing + bytes}.fill()
}

// nodeLoads holds the loads of all nodes during one decision.
type nodeLoads struct {
	sizes                  *Sizes
	loads                  map[protocol.NodeID]*load
	meanFill, meanReplicas float64
	perByte, perReplica    float64
}

func newScale(state *catalog.State, sizes *Sizes) *nodeLoads {
	k := &nodeLoads{sizes: sizes, loads: map[protocol.NodeID]*load{}}
	capacity := meanCapacity(state, sizes)
	for n := range state.Nodes() {
		k.loads[n.ID] = &load{Node: n, space: space{capacity: capacity}}
		if measured, ok := sizes.space(n.ID); ok {
			k.loads[n.ID].capacity = measured.capacity
		}
	}
	var bytes, replicas float64
	for s := range state.Streams() {
		size := k.size(s)
		for _, r := range s.Replicas {
			n := k.loads[r.Node]
			if r.Leaving {
				n.outgoing += size
				continue
			}
			n.bytes += size
			n.replicas++
			bytes += size
			replicas++
		}
	}
	nodes := float64(max(state.StayingNodes(), 1))
	k.meanFill = max(bytes/nodes/capacity, fillLeast)
	k.meanReplicas = max(replicas/nodes, 1)
	k.perByte = 1 / (k.meanFill * k.meanFill * capacity)
	k.perReplica = countWeight / (k.meanReplicas * k.meanReplicas)
	return k
}

// meanCapacity also stands in for the capacity of a node that has not answered. It is never 0.
func meanCapacity(state *catalog.State, sizes *Sizes) float64 {
	var sum, nodes float64
	for n := range state.Nodes() {
		if s, ok := sizes.space(n.ID); ok && !n.Leaving {
			sum += s.capacity
			nodes++
		}
	}
	return max(sum/max(nodes, 1), 1)
}

func (k *nodeLoads) size(s *catalog.Stream) float64 { return k.sizes.stream(s.Incarnation).bytes }

// weight orders nodes from light to heavy. It is about 1 for an average node.
func (k *nodeLoads) weight(n *load) float64 {
	return n.fill()/k.meanFill + countWeight*n.replicas/k.meanReplicas
}

// shift counts a stream's replica on node to, in place of the one on from. Either may be "".
func (k *nodeLoads) shift(s *catalog.Stream, from, to protocol.NodeID) {
	size := k.size(s)
	if n := k.loads[from]; n != nil {
		n.bytes -= size
		n.outgoing += size
		n.replicas--
	}
	if n := k.loads[to]; n != nil {
		n.bytes += size
		n.replicas++
	}
}

// cost is half of what another replica of so many bytes adds to the unevenness, less a constant.
func (k *nodeLoads) cost(n *load, bytes float64) float64 {
	return k.perByte*bytes*space{n.capacity, n.bytes + bytes/2}.fill() + k.perReplica*n.replicas
}

// cheapest returns the node on which another replica of a stream adds least to the
// unevenness. Nodes that it would fill beyond fillHigh come last.
func (k *nodeLoads) cheapest(s *catalog.Stream, nodes []*catalog.Node) protocol.NodeID {
	size := k.size(s)
	return slices.MinFunc(nodes, func(x, y *catalog.Node) int {
		a := k.loads[x.ID]
		b := k.loads[y.ID]
		return cmp.Or(
			cmp.Compare(max(a.fillWith(size), fillHigh), max(b.fillWith(size), fillHigh)),
			cmp.Compare(k.cost(a, size), k.cost(b, size)),
			cmp.Compare(mix(uint64(s.Incarnation), a.ID), mix(uint64(s.Incarnation), b.ID)),
		)
	}).ID
}

// excess is how much more one node holds than another, beyond the tolerance.
type excess struct{ fill, replicas float64 }

func excessOf(from, to *load) excess {
	const replicasLeast = 1.25 // a difference of one can't be evened out, so it counts against a move
	return excess{
		fill:     from.fill() - to.fill() - tolerance*(from.fill()+to.fill())/2,
		replicas: from.replicas - to.replicas - max(replicasLeast, tolerance*(from.replicas+to.replicas)/2),
	}
}

// gain rates the move of a replica of so many bytes. It is less than half of what the move takes
// off the unevenness: the tolerance is left out, and the replica counts half as large again. So
// a stream must change by much before it moves back.
func (k *nodeLoads) gain(from, to *load, e excess, bytes float64) float64 {
	step := bytes/max(from.capacity, 1) + bytes/max(to.capacity, 1)
	return k.perByte*bytes*(e.fill-0.75*step) + k.perReplica*e.replicas
}
