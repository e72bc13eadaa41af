package route

import (
	"cmp"
	"hash/fnv"
	"slices"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
)

// This file decides which replica a ConsumerLog reads for this node's consumers. consumerlog_source.go acts on it.

// rank orders the replicas of a stream as sources. A sound replica counts towards the quorum and
// does not lag. It ranks before the others, and a near one before a far one. A ConsumerLog changes a
// working source only for a lower rank.
type rank uint8

const (
	soundHere rank = iota
	soundInRack
	soundElsewhere
	poorHere
	poorElsewhere
)

func isSound(replica catalog.Replica, stream *catalog.Stream, behind replication.Behind) bool {
	return replica.Voter && !replica.NonVoting && !behind.Has(replica.Node, stream.Incarnation)
}

// candidate is a replica that a ConsumerLog could read.
type candidate struct {
	node   string
	rank   rank
	behind bool
	order  uint64 // breaks ties within a rank
}

// candidatesOf returns the usable replicas of a stream, the lowest rank first. Within a rank the leader comes
// last, so that chunks don't delay forwarded publishes on its link. A hash spreads the nodes over the others.
func candidatesOf(view *catalog.State, stream *catalog.Stream, self string, behind replication.Behind, usable func(node string) bool) []candidate {
	list := make([]candidate, 0, len(stream.Replicas))
	for _, replica := range stream.Replicas {
		c := candidate{node: string(replica.Node), behind: behind.Has(replica.Node, stream.Incarnation)}
		if !usable(c.node) {
			continue
		}
		switch sound := isSound(replica, stream, behind); {
		case sound && c.node == self:
			c.rank = soundHere
		case sound && rackOf(view, c.node) == rackOf(view, self):
			c.rank = soundInRack
		case sound:
			c.rank = soundElsewhere
		case c.node == self:
			c.rank = poorHere
		default:
			c.rank = poorElsewhere
		}
		hash := fnv.New32a()
		hash.Write(appendText(appendText(appendU64(nil, uint64(stream.Incarnation)), c.node), self))
		c.order = uint64(hash.Sum32())
		if replica.Node == stream.Leader.Node {
			c.order += 1 << 32
		}
		list = append(list, c)
	}
	slices.SortFunc(list, func(a, b candidate) int { return cmp.Or(cmp.Compare(a.rank, b.rank), cmp.Compare(a.order, b.order)) })
	return list
}

func rackOf(view *catalog.State, node string) string {
	if n, ok := view.Node(protocol.NodeID(node)); ok {
		return n.Rack
	}
	return ""
}

func findCandidate(list []candidate, node string) (candidate, bool) {
	if i := slices.IndexFunc(list, func(c candidate) bool { return c.node == node }); i >= 0 {
		return list[i], true
	}
	return candidate{}, false
}

const (
	// shunFor is how long a replica comes last after a failure. So a bad one can't keep a ConsumerLog flapping.
	shunFor = 5 * time.Second
	// retryPause is the time before a replica is asked again if there is no other.
	retryPause = 100 * time.Millisecond
)

// pick returns the node that a ConsumerLog should try, or "" for none at the moment. current is its source, or "".
// failures has the last time that each replica did not serve it.
func pick(list []candidate, failures map[string]time.Time, current string, now time.Time) (node string) {
	present, has := findCandidate(list, current)
	longest := retryPause - 1
	for _, c := range list {
		switch since := now.Sub(failures[c.node]); {
		case has && c.rank >= present.rank:
			return ""
		case since >= shunFor:
			return c.node
		case !has && since > longest:
			node = c.node
			longest = since
		}
	}
	return node
}
