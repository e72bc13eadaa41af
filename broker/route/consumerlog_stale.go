package route

import (
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A follower of a compact topic is stale while it lacks its leader's commit, as after a start. It may have been away
// for so long that the others have purged a tombstone. A reader would then get the deleted value here, continue
// elsewhere, and never learn of the deletion. So a stale replica becomes a ConsumerLog's source only as a last resort (rule
// C8 in replication/PROTOCOL.md). One that is the source already stays, because every election makes all followers stale.

// mayRead reports whether the local replica may be the source.
func (r *ConsumerLog) mayRead(replica Replica, stream *catalog.Stream) bool {
	readiness := replica.Readiness()
	s := r.source.Load()
	_, next := replica.Committed()
	switch {
	case readiness == replication.Incomplete:
		return false
	case s.isLocal() && s.replica == replica:
		return true
	case next < r.search.floor:
		return false
	}
	return readiness == replication.Ready || r.isLastResort(stream, r.all.config.Node, next)
}

// decline leaves a replica that was asked to become the source if it is below the floor, or if it is stale and there
// may be a better one.
func (r *ConsumerLog) decline(node string, p progress) (declined bool) {
	next := p.next
	stream, ok := r.all.config.Catalog.View().Incarnation(r.stream)
	isBest := func() bool { return ok && r.isLastResort(stream, node, next) && !r.hasAsMuchHere(stream, next) }
	if usable := !p.stale || isBest(); usable && next >= r.search.floor {
		return false
	}
	r.noteFailure(node)
	if r.search.stale == nil {
		r.search.stale = map[string]chunk.Offset{}
	}
	r.search.stale[node] = next
	r.review()
	return true
}

// hasAsMuchHere reports whether a stale local replica would serve as well as one that has committed up to next.
func (r *ConsumerLog) hasAsMuchHere(stream *catalog.Stream, next chunk.Offset) bool {
	self := r.all.config.Node
	replica, open := r.all.config.Replicas.Replica(r.stream)
	if !open || !stream.HasReplica(protocol.NodeID(self)) || time.Since(r.search.failures[self]) < shunFor {
		return false
	}
	_, here := replica.Committed()
	return replica.Readiness() == replication.Stale && here >= next
}

// isLastResort reports whether the ConsumerLog has no source, has asked all other nodes in vain, and none of them has
// committed more than next.
func (r *ConsumerLog) isLastResort(stream *catalog.Stream, node string, next chunk.Offset) bool {
	config := &r.all.config
	if r.source.Load() != nil {
		return false
	}
	for _, replica := range stream.Replicas {
		other := string(replica.Node)
		if other == node || other == config.Node || config.Peers == nil || !config.Catalog.Up(other) {
			continue
		}
		if r.search.failures[other].Before(r.search.sourcelessSince) || r.search.stale[other] > next {
			return false
		}
	}
	return true
}
