package planner

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// BalanceLeaders returns transfers that even out the leaders, within each super stream and
// over all streams. Nodes that are down or draining receive none.
func BalanceLeaders(s *catalog.State, up func(protocol.NodeID) bool) []catalog.Transfer {
	leaders := catalog.NewLeaderCounts(s)
	fit := make(map[protocol.NodeID]bool)
	for n := range s.Nodes() {
		fit[n.ID] = up(n.ID) && !n.Draining
	}
	streams := shuffled(s, (*catalog.Stream).Led)
	at := make([]protocol.NodeID, len(streams)) // where each leader is, or is to be
	for i, stream := range streams {
		at[i] = stream.Leader.Node
		leaders.Add(stream, at[i])
	}
	for moved := true; moved; {
		moved = false
		for i, stream := range streams {
			to := bestTarget(stream, at[i], leaders, fit)
			if to == at[i] || fit[at[i]] && leaders.Gain(stream, at[i], to) <= 0 {
				continue
			}
			leaders.Move(stream, at[i], to)
			at[i] = to
			moved = true
		}
	}
	var transfers []catalog.Transfer
	for i, stream := range streams {
		if at[i] != stream.Leader.Node {
			transfers = append(transfers, catalog.Transfer{Stream: stream.Incarnation, To: at[i]})
		}
	}
	return transfers
}

// bestTarget returns the eligible node to which a move evens out the leader counts most, or at if
// there is none.
func bestTarget(s *catalog.Stream, at protocol.NodeID, leaders catalog.LeaderCounts, fit map[protocol.NodeID]bool) protocol.NodeID {
	best := at
	for _, r := range s.Replicas {
		if !fit[r.Node] || !s.MayLead(r.Node) || r.Node == at {
			continue
		}
		if best == at || leaders.Gain(s, at, r.Node) > leaders.Gain(s, at, best) {
			best = r.Node
		}
	}
	return best
}

// shuffled returns the streams that pass, in an order unrelated to name and age. So the
// moved streams are a fair sample.
func shuffled(s *catalog.State, pass func(*catalog.Stream) bool) []*catalog.Stream {
	var streams []*catalog.Stream
	for stream := range s.Streams() {
		if pass(stream) {
			streams = append(streams, stream)
		}
	}
	slices.SortFunc(streams, func(a, b *catalog.Stream) int {
		return cmp.Or(cmp.Compare(mix(uint64(a.Incarnation), ""), mix(uint64(b.Incarnation), "")), cmp.Compare(a.Incarnation, b.Incarnation))
	})
	return streams
}
