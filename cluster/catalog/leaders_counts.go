package catalog

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// LeaderCounts counts leaders by node: all of them, and those of each super stream. A super
// stream's partitions share one load, so their leaders should be even among themselves.
type LeaderCounts struct {
	all map[protocol.NodeID]int
	// siblings has the counts of each partition's super stream. A partition of several super
	// streams belongs to the first, because two could pull its leader back and forth.
	siblings map[chunk.Incarnation]map[protocol.NodeID]int
}

// NewLeaderCounts returns counts of zero for the streams of a state.
func NewLeaderCounts(s *State) LeaderCounts {
	c := LeaderCounts{map[protocol.NodeID]int{}, map[chunk.Incarnation]map[protocol.NodeID]int{}}
	for _, super := range s.exchanges.all() {
		counts := map[protocol.NodeID]int{}
		for _, p := range super.Partitions {
			if i, ok := s.names.get(key(super.VHost, p.Stream)); ok && c.siblings[i] == nil {
				c.siblings[i] = counts
			}
		}
	}
	return c
}

// Add counts a stream's leader on a node.
func (c LeaderCounts) Add(s *Stream, node protocol.NodeID) { c.shift(s, node, +1) }

// Move counts a stream's leader on another node.
func (c LeaderCounts) Move(s *Stream, from, to protocol.NodeID) {
	c.shift(s, from, -1)
	c.shift(s, to, +1)
}

func (c LeaderCounts) shift(s *Stream, node protocol.NodeID, by int) {
	c.all[node] += by
	if counts := c.siblings[s.Incarnation]; counts != nil {
		counts[node] += by
	}
}

// Gain rates the move of a leader. It is positive only if the move evens out the stream's super
// stream, or else evens out the nodes at no cost to the super stream. So such moves come to an end.
func (c LeaderCounts) Gain(s *Stream, from, to protocol.NodeID) int {
	const superWeight = 2 * StreamsMax // outweighs any difference between two nodes
	gain := c.all[from] - c.all[to] - 1
	if counts := c.siblings[s.Incarnation]; counts != nil {
		gain += (counts[from] - counts[to] - 1) * superWeight
	}
	return gain
}
