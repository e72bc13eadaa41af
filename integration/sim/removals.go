package sim

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// checkRemovals looks at each replica that a command takes from a stream, and so from its disk.
func (ck *checker) checkRemovals(before, after *catalog.State) {
	for was := range before.Streams() {
		is, ok := after.Incarnation(was.Incarnation)
		if !ok || is == was {
			continue
		}
		for _, r := range was.Replicas {
			if _, stays := is.Replica(r.Node); !stays {
				ck.checkRemoval(ck.w.streamOf(is.Incarnation), is, r.Node)
			}
		}
	}
}

// checkRemoval checks that a majority of the remaining voters has the last committed chunk that
// goes with a replica (I33). A voter counts as having it if a fault may have destroyed its copy.
func (ck *checker) checkRemoval(s *stream, c *catalog.Stream, gone protocol.NodeID) {
	w := ck.w
	g := &s.ghost
	holds := func(id protocol.NodeID, at chunk.LSN) bool {
		_, log, _ := w.node(id).replica(s)
		return log != nil && log.LogStart().LSN > at || ck.holds(id, s, g.at[at-1].tail.Epoch, at)
	}
	last := g.commit
	for last > 0 && !holds(gone, last) {
		last--
	}
	if last == 0 || ck.justEmptied() {
		return
	}
	w.reach(markCopyGoes)
	voters := 0
	holders := 0
	for _, r := range c.Replicas {
		if !r.Voter {
			continue
		}
		voters++
		if holds(r.Node, last) || r.NonVoting || w.faults.corruptible == w.node(r.Node) {
			holders++
		}
	}
	if 2*holders <= voters {
		w.violate("I33", "the replica of %s on %s is removed, and its committed chunk %d is on %d of the %d voters", s, gone, last, holders, voters)
	}
}
