package broker

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// Obstacles lists what keeps a node from serving streams. Each has lasted for some seconds, so an
// election or a brief network partition does not count. The zero value means that all is well.
type Obstacles struct {
	Unreached []string            // the nodes that this one has no link to
	Stale     bool                // this node does not hear from the metadata's leader
	Stuck     []chunk.Incarnation // the streams whose leaders commit nothing, sorted
	Behind    replication.Behind
	// Slow lists the streams whose commits take long, sorted. Their clients stay, and status names them.
	Slow []chunk.Incarnation
	// Held has each node's result of Broker.Held: the streams whose publishers backpressure has
	// blocked for some time. These clients stay too, and status names the streams.
	Held map[string][]chunk.Incarnation
}

// None reports whether the node serves every stream.
func (o *Obstacles) None() bool {
	return len(o.Unreached)+len(o.Stuck)+len(o.Behind) == 0 && !o.Stale
}

// Service says what a node can do for the clients of one stream. The zero value means that the stream
// works through this node, or is about to get a leader.
type Service struct {
	// Refuses is set if messages that are published here get no confirm.
	Refuses bool
	// PublishersMove is set if another node may do better.
	PublishersMove bool
	// CutOff is set if the node would not hear of a new leader, and so names none. It can't tell
	// whether the other nodes go on or are dead. So it sends consumers away once they have read what
	// is here, and still serves those that come back.
	CutOff bool
}

// Service is the one rule for what a node does with a stream's clients. All protocols, Metadata and
// status follow it.
func (o *Obstacles) Service(node string, s *catalog.Stream) Service {
	_, stuck := slices.BinarySearch(o.Stuck, s.Incarnation)
	reached := s.Led() && !slices.Contains(o.Unreached, string(s.Leader.Node))
	var service Service
	switch {
	case o.Stale && (stuck || !reached):
		return Service{Refuses: true, PublishersMove: true, CutOff: true}
	case stuck, !reached && !o.ReachesMajority(s):
		service.Refuses = true
	case s.Led() && !reached: // the leader lives, or its majority would have replaced it
		service.Refuses = true
		service.PublishersMove = true
	}
	return service
}

// ReachesMajority reports whether the node has links to a quorum of a stream's voters.
func (o *Obstacles) ReachesMajority(s *catalog.Stream) bool {
	return isMajority(s, func(node string) bool { return !slices.Contains(o.Unreached, node) })
}

// isMajority reports whether more than half of a stream's voters are on nodes that count.
func isMajority(s *catalog.Stream, counts func(node string) bool) bool {
	counted := 0
	voters := 0
	for _, replica := range s.Replicas {
		if !replica.Voter {
			continue
		}
		voters++
		if counts(string(replica.Node)) {
			counted++
		}
	}
	return 2*counted > voters
}

// Drained reports whether all replicas of a stream are on drained nodes (which hand over their leaders for
// maintenance), and stay there. Metadata then names no leader, like RabbitMQ in maintenance mode. If another
// node can take over, Metadata names the old leader until it has, so that a drain does not interrupt clients.
func Drained(view *catalog.State, stream *catalog.Stream) bool {
	for _, replica := range stream.Replicas {
		if node, ok := view.Node(replica.Node); ok && (!node.Draining || node.Leaving) {
			return false
		}
	}
	return true
}
