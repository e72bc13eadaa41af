package replication

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// GiveUp names the streams that this node leads and can't commit, in sorted order. Their replicas
// refuse new publishers, and fail the batches that wait. All other replicas take publishers again.
// The caller repeats the call while the list is not empty, because publishers may still send.
//
// A replica keeps its epoch and its log. So it goes on without an election if its majority returns,
// and then commits the messages that it has written and failed (rule B7 in
// replication/PROTOCOL.md).
func (n *Node) GiveUp(stuck []chunk.Incarnation) {
	n.EachReplica(func(r *Replica) {
		_, listed := slices.BinarySearch(stuck, r.Incarnation())
		a := &r.assembly
		a.stuck.Store(listed)
		if listed && r.progress().Pending && !a.givingUp.Swap(true) {
			r.inbox.do(a.giveUp)
		}
	})
}

// giveUp fails the batches that wait for the log, for their commit or for a round of checks. They would otherwise count as
// unconfirmed for good, and block the other streams of their connections and nodes.
func (a *assembly) giveUp() {
	a.givingUp.Store(false)
	if !a.stuck.Load() {
		return // the replica has waited for its disk, which answers again
	}
	for a.waiting.Len() > 0 {
		a.waiting.Pop().batch.fail(ErrStuck)
	}
	for _, waiting := range a.refused {
		a.fail(waiting.batch, ErrStuck)
	}
	a.refused = nil
	for a.held.Len() > 0 {
		a.refuseForBacklog(a.held.Pop())
	}
}
