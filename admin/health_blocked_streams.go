package admin

import (
	"slices"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/cluster/catalog"
)

// BlockedStream is a stream whose publishers wait or are refused, on one node or on all.
type BlockedStream struct {
	VHost string `json:"vhost"`
	Name  string `json:"name"`
	Cause string `json:"cause"`
	Node  string `json:"node,omitempty"` // the node that causes it, if a single node does
}

// Values of BlockedStream.Cause. The first three are also reported as separate Problems, which name the streams.
const (
	blockedUnled     = "no_leader"
	blockedRestoring = "restoring"
	blockedStuck     = "stuck"
	blockedWithdrawn = "withdrawn"
	blockedUnreached = "leader_unreachable"
	blockedMemory    = "memory_alarm"
	blockedDisk      = "disk_alarm"
	blockedDrained   = "drained"
	blockedHeld      = "connection_blocked"
)

// blockedMax bounds the blocked streams that the cluster's status lists, which keeps the list's JSON to about a
// megabyte.
const blockedMax = 10_000

// findBlocked fills in the cluster's blocked streams. Mirrors are left out, since they have no publishers.
func (s *Seen) findBlocked(view *catalog.State, obstacles *broker.Obstacles) {
	c := s.Cluster
	if c.Removed {
		return // this node's catalog is out of date
	}
	down := c.down()
	for stream := range view.Streams() {
		cause, node := s.blocks(view, stream, obstacles, down)
		if cause == "" || stream.Mirrored() {
			continue
		}
		c.BlockedStreams++
		if len(c.Blocked) < blockedMax {
			c.Blocked = append(c.Blocked, BlockedStream{stream.VHost, stream.Name, cause, node})
		}
		if cause != blockedUnled && cause != blockedRestoring && cause != blockedStuck {
			c.held.count++
			if c.held.count <= namedMax {
				c.held.names = append(c.held.names, stream.Name+" ("+cause+" on "+node+")")
			}
		}
	}
}

// blocks returns the first cause for which a stream's publishers wait or are refused, or "".
func (s *Seen) blocks(view *catalog.State, stream *catalog.Stream, obstacles *broker.Obstacles, down []string) (cause, node string) {
	leader := string(stream.Leader.Node)
	_, slow := slices.BinarySearch(obstacles.Slow, stream.Incarnation)
	_, stuck := slices.BinarySearch(obstacles.Stuck, stream.Incarnation)
	switch own := &s.Nodes[0]; {
	case own.Withdrawn:
		return blockedWithdrawn, own.Node
	case !stream.Led() || slices.Contains(down, leader):
		return blockedUnled, ""
	case stream.Restoring():
		return blockedRestoring, ""
	case slow || stuck:
		return blockedStuck, leader
	case broker.Drained(view, stream):
		return blockedDrained, leader
	}
	for i := range s.Nodes {
		h := &s.Nodes[i]
		switch links := (broker.Obstacles{Unreached: h.Unreached}); {
		case h.Memory != "": // any node takes publishers of any stream
			return blockedMemory, h.Node
		case h.DiskLevel == levelAlarm && (h.Node == leader || s.needsDisk(stream, h.Node, down)):
			return blockedDisk, h.Node
		case links.Service(h.Node, stream).Refuses:
			return blockedUnreached, h.Node
		}
	}
	for i := range s.Nodes {
		if _, held := slices.BinarySearch(obstacles.Held[s.Nodes[i].Node], stream.Incarnation); held {
			return blockedHeld, s.Nodes[i].Node
		}
	}
	return "", ""
}

// needsDisk reports whether a node has a voting replica of a stream, and too few of the stream's
// voters have disk space for a quorum.
func (s *Seen) needsDisk(stream *catalog.Stream, node string, down []string) bool {
	useless := broker.Obstacles{Unreached: slices.Clone(down)}
	for i := range s.Nodes {
		if s.Nodes[i].DiskLevel == levelAlarm {
			useless.Unreached = append(useless.Unreached, s.Nodes[i].Node)
		}
	}
	votes := slices.ContainsFunc(stream.Replicas, func(r catalog.Replica) bool { return r.Voter && string(r.Node) == node })
	return votes && !useless.ReachesMajority(stream)
}
