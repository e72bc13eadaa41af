package replication

import (
	"maps"
	"slices"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Usage answers a poll of all nodes for the consumer names of a stream that are in use.
type Usage struct {
	Names               tracking.Uses // the replica takes the map over
	UnnamedStartOffsets tracking.UnnamedStartOffsets
	Complete            bool // every node has answered
}

// usage knows which consumer names are in use, so that a leader evicts none of them (rule F10 in
// replication/PROTOCOL.md).
//
// Consumers connect to any node, so the leader has to poll. A poll at fixed intervals would not do: a
// burst of new names could fill the cap between two polls, or before a new leader's first one. So
// work that may evict a name waits for a poll that begins after it. Otherwise a stream polls only while it
// has stale offsets, and for the times of use.
type usage struct {
	core    *core
	stores  *stores
	pending *tracking.Pending
	polled  func() // is called after each answer

	// Any goroutine may read these.
	watched    atomic.Bool // the next sweep should poll again
	exceedsCap atomic.Bool // more names are in use than the cap allows

	names   tracking.Uses
	resumed tracking.UnnamedStartOffsets
	likely  tracking.Uses // the names that the cap spares for resumed
	// recent has the names that clients have asked this leader for, with the first poll that can see them.
	recent map[string]uint64
	// Polls are numbered, and at most one runs at a time.
	begun, answered uint64
	complete        bool            // of the last answer
	asOf            chunk.Timestamp // the monotonic time at which its poll began
	waiting         []deferredWork  // in the order of arrival
}

// deferredWork is work that runs once a poll has been answered, or the leadership has ended.
type deferredWork struct {
	poll uint64
	run  func()
}

func (u *usage) polls() bool { return u.core.node.config.PollUsage != nil }

// of returns how a name is used.
func (u *usage) of(name string) tracking.Use {
	consumerName, _ := tracking.ConsumerOf(name) // a remembered start is kept with its consumer
	if u.recent[name] != 0 || u.recent[consumerName] != 0 || reservedForMirror(name) {
		return tracking.Subscribed
	}
	return max(u.names[consumerName], u.likely[name])
}

// mayBeUsed reports whether an offset must not be evicted by age.
func (u *usage) mayBeUsed(r tracking.StoredOffset) bool {
	return u.of(r.Name) != tracking.Unused || u.resumed.MayUse(r.Offset)
}

// touch protects a name until a poll can tell whether its client has stayed.
func (u *usage) touch(name string) {
	if u.names == nil && u.begun == u.answered {
		return // nothing is evicted before the next poll
	}
	if u.recent == nil {
		u.recent = map[string]uint64{}
	}
	if len(u.recent) < u.core.stream.Settings.offsetsMax() {
		u.recent[name] = u.nextPoll()
	}
}

// knownAsOf returns the monotonic time from which all uses are known, or false while a node gives no answer.
func (u *usage) knownAsOf() (chunk.Timestamp, bool) {
	if !u.polls() {
		return u.core.monotonic, true
	}
	return u.asOf, u.complete
}

func (u *usage) nextPoll() uint64 { return u.begun + 1 }

// inOrder runs work after all work that waits, and after a new poll if needsPoll is set.
func (u *usage) inOrder(needsPoll bool, run func()) {
	switch {
	case needsPoll && u.polls():
		u.waiting = append(u.waiting, deferredWork{u.nextPoll(), run})
		u.poll()
	case len(u.waiting) > 0:
		u.waiting = append(u.waiting, deferredWork{u.waiting[len(u.waiting)-1].poll, run})
	default:
		run()
	}
}

func (u *usage) poll() {
	if u.begun > u.answered {
		return
	}
	u.begun++
	c := u.core
	number := u.begun
	began := c.monotonic
	c.node.config.PollUsage(c.stream.Incarnation, func(found Usage) {
		c.inbox.do(func() {
			if number > u.answered {
				u.adopt(found, began)
				u.polled()
				u.runAnswered()
			}
		})
	})
}

func (u *usage) adopt(found Usage, began chunk.Timestamp) {
	u.exceedsCap.Store(len(found.Names) > u.core.stream.Settings.offsetsMax())
	if u.exceedsCap.Load() {
		u.watched.Store(true)
	}
	if !found.Complete && u.core.run != nil { // a silent node may still have its consumers
		for name, use := range u.names {
			if _, stored := u.core.run.log.Tracking().Offset([]byte(name)); stored {
				found.Names.Add(name, min(use, tracking.Accessed))
			}
		}
	}
	u.names = found.Names
	u.adoptResumed(found)
	u.complete = found.Complete
	u.asOf = began
	u.answered = u.begun
	maps.DeleteFunc(u.recent, func(_ string, poll uint64) bool { return poll <= u.answered })
	u.stores.forget() // a query that the cache answers would not reach touch
}

func (u *usage) adoptResumed(found Usage) {
	c := u.core
	most := c.stream.Settings.offsetsMax()
	if !found.Complete { // a silent node may still have its subscriptions
		found.UnnamedStartOffsets = append(found.UnnamedStartOffsets, u.resumed[:min(len(u.resumed), most)]...)
		slices.Sort(found.UnnamedStartOffsets)
	}
	u.resumed = slices.Compact(found.UnnamedStartOffsets)
	u.likely = nil
	if len(u.resumed) > 0 && c.run != nil {
		u.likely = u.resumed.Likeliest(u.pending.StoredOffsets(c.run.log.Tracking()), u.names, most)
	}
}

func (u *usage) runAnswered() {
	for len(u.waiting) > 0 && u.waiting[0].poll <= u.answered {
		run := u.waiting[0].run
		u.waiting = slices.Delete(u.waiting, 0, 1)
		run()
	}
	if len(u.waiting) > 0 {
		u.poll()
	}
}

// stepDown drops what the leader knew. The waiting work runs, and so fails its callers.
func (u *usage) stepDown() {
	u.begun++
	u.answered = u.begun
	u.names = nil
	u.resumed = nil
	u.likely = nil
	u.recent = nil
	u.complete = false
	u.watched.Store(false)
	u.exceedsCap.Store(false)
	u.runAnswered()
}

// Crowded returns the streams that this node leads, and that have more consumer names in use than they may store.
func (n *Node) Crowded() []chunk.Incarnation {
	return n.streamsWhere(func(r *Replica) bool { return r.usage.exceedsCap.Load() })
}
