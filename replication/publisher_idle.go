package replication

import (
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// redeclareWait is how many milliseconds a new leader gives publishers to declare themselves again. Until
// then it can't tell which of them are connected.
const redeclareWait = 5000

// ForgetIdlePublishers frees memory on all replicas: the leader forgets the sequences of unconnected stream publishers,
// except for the newest keep. It does not wait, and does nothing on a follower.
//
// The leader leaves them out of a snapshot. A delta that deletes them would free much less, because
// tables keep their capacity, and short ids their names, until a snapshot replaces them.
func (r *Replica) ForgetIdlePublishers(keep int) {
	r.inbox.do(func() {
		c := &r.core
		if !r.mayForget() {
			return
		}
		idle := c.run.log.Tracking().IdlePublishers(keep, r.publishers.connected)
		if len(idle) == 0 || len(idle) < keep/4 { // not worth a segment
			return
		}
		if r.pacing.writeSnapshot(plan.RollControl, tracking.SnapshotOptions{ForgottenPublishers: idle}) {
			c.counters.publishersForgotten.Add(uint64(len(idle)))
		}
	})
}

// rewrittenPerForgottenMax bounds the names that a snapshot repeats for each Kafka producer that it omits. Otherwise
// a stream with many publishers would write them all again after every few starts of producers.
const rewrittenPerForgottenMax = 16

// ForgetIdleKafkaProducers is ForgetIdlePublishers for Kafka's producers. That is routine, so Stats does not count them.
func (r *Replica) ForgetIdleKafkaProducers(keep int) {
	r.inbox.do(func() {
		if !r.mayForget() {
			return
		}
		state := r.core.run.log.Tracking()
		idle := state.IdleKafkaProducers(keep, r.publishers.connected)
		if stats := state.Stats(); len(idle)*rewrittenPerForgottenMax > stats.Publishers+stats.KafkaProducers {
			r.pacing.writeSnapshot(plan.RollControl, tracking.SnapshotOptions{ForgottenPublishers: idle})
		}
	})
}

// mayForget reports whether the replica leads, can write a snapshot, and knows who is connected.
func (r *Replica) mayForget() bool {
	return r.editor.accepts() && r.stores.open() && r.core.monotonic >= r.pacing.ledSince+redeclareWait
}

// TrackingStats returns Stats.Tracking. It never waits for the disk.
func (r *Replica) TrackingStats() tracking.Stats {
	r.counters.mu.Lock()
	defer r.counters.mu.Unlock()
	return r.counters.tracking
}

// PublisherMemoryGrowth sums all increases of the replicas' tracking.Stats.PublisherMemory. It tells
// a caller when it is worth adding them up again.
func (n *Node) PublisherMemoryGrowth() int64 { return n.publisherGrowth.Load() }
