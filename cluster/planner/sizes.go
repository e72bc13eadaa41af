package planner

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Usage is what one node reports about its disk.
type Usage struct {
	// FreeSpace is the number of bytes that the disk can take before it is too full for more replicas. It is
	// negative beyond that point. "room" is its name on the wire.
	FreeSpace int64 `json:"room"`
	// Replicas lists the replicas that run on the node.
	Replicas []Size `json:"replicas"`
}

// Size describes the files of one replica.
type Size struct {
	Stream  chunk.Incarnation `json:"stream"`
	Bytes   uint64            `json:"bytes"`
	Damaged bool              `json:"damaged,omitempty"`
}

// Sizes is one measurement of all nodes that have answered. It never changes. Without a
// measurement, or with a nil one, all streams count as empty and all disks as equal.
type Sizes struct {
	version uint64 // of the catalog before the measurement
	nodes   map[protocol.NodeID]space
	streams map[chunk.Incarnation]streamSize
}

// space is the part of a disk that replicas can use, and the bytes of those replicas.
type space struct{ capacity, bytes float64 }

// fill is 0 for an empty space, and 1 for one whose disk is about to be tight.
func (s space) fill() float64 {
	const fullest = 2 // other files may have left no capacity at all
	if s.capacity <= s.bytes/fullest {
		return fullest
	}
	return s.bytes / s.capacity
}

type streamSize struct {
	bytes float64 // of the largest replica, because the others will catch up
	whole int     // replicas that run and have no known damage
}

// NewSizes sums up the nodes' reports. version is that of the catalog before they were asked.
func NewSizes(version uint64, reports map[protocol.NodeID]Usage) *Sizes {
	z := &Sizes{version: version, nodes: map[protocol.NodeID]space{}, streams: map[chunk.Incarnation]streamSize{}}
	for node, report := range reports { // order-free: counts and maxima
		held := 0.0
		for _, replica := range report.Replicas {
			held += float64(replica.Bytes)
			size := z.streams[replica.Stream]
			size.bytes = max(size.bytes, float64(replica.Bytes))
			if !replica.Damaged {
				size.whole++
			}
			z.streams[replica.Stream] = size
		}
		z.nodes[node] = space{capacity: max(held+float64(report.FreeSpace), 0), bytes: held}
	}
	return z
}

// Shows tells whether the measurement began after the catalog had reached a version.
func (z *Sizes) Shows(version uint64) bool { return z != nil && z.version >= version }

// Has tells whether a node has answered.
func (z *Sizes) Has(node protocol.NodeID) bool {
	_, ok := z.space(node)
	return ok
}

func (z *Sizes) space(node protocol.NodeID) (s space, ok bool) {
	if z != nil {
		s, ok = z.nodes[node]
	}
	return s, ok
}

func (z *Sizes) stream(i chunk.Incarnation) streamSize {
	if z == nil {
		return streamSize{}
	}
	return z.streams[i]
}
