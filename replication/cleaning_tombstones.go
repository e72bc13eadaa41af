package replication

import (
	"slices"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	tombstonePatienceDefault = time.Minute
	// feedsMax bounds the feeds for which one replica keeps tombstones.
	feedsMax = 256
)

// tombstones keeps the cleaner from purging those that a follower or a feed has yet to copy (rule C7 in
// replication/PROTOCOL.md). A copy that misses one must start over, so a slow copy might otherwise never end. A copy
// that has stopped keeps none, or it would keep deleted keys for ever.
type tombstones struct {
	core   *core
	copies []runningCopy
}

// runningCopy is the progress of a follower or a feed.
type runningCopy struct {
	follower protocol.NodeID
	feed     string
	from     chunk.Offset // it has the messages before this one
	// These are times of core.uptime. A copy that is seen but has not moved stays listed, or it would count as new.
	moved, seen time.Duration
}

// KeepTombstones tells the replica that a feed has copied the messages before an offset. The replica keeps the later
// tombstones for as long as that offset changes each minute. It does not block.
func (r *Replica) KeepTombstones(feed string, from chunk.Offset) {
	r.inbox.do(func() {
		if r.core.stream.Settings.Log.Cleaning.On {
			r.tombstones.see(runningCopy{feed: feed, from: from})
		}
	})
}

func (t *tombstones) see(c runningCopy) {
	now := t.core.uptime
	c.moved = now
	c.seen = now
	switch i := slices.IndexFunc(t.copies, func(old runningCopy) bool { return old.follower == c.follower && old.feed == c.feed }); {
	case i >= 0 && t.copies[i].from == c.from:
		t.copies[i].seen = now
	case i >= 0:
		t.copies[i] = c
	case c.follower != "" || len(t.copies) < feedsMax:
		t.copies = append(t.copies, c)
	}
}

// seeFollowers lists the followers that lack chunks.
func (t *tombstones) seeFollowers(p *protocol.Replica) {
	leader, leads := p.Leading()
	if !leads {
		return
	}
	for i := range leader.Peers() {
		peer := &leader.Peers()[i]
		if from, lacks := peer.Lacks(); lacks {
			t.see(runningCopy{follower: peer.Node(), from: from})
		} else if peer.Acked() == p.Tail().LSN {
			t.copies = slices.DeleteFunc(t.copies, func(c runningCopy) bool { return c.follower == peer.Node() })
		}
	}
}

// apply tells the cleaner which tombstones must stay.
func (t *tombstones) apply() {
	c := t.core
	if !c.healthy() || !c.stream.Settings.Log.Cleaning.On {
		return
	}
	t.seeFollowers(c.run.protocol)
	patience := c.node.config.TombstonePatience
	t.copies = slices.DeleteFunc(t.copies, func(x runningCopy) bool { return c.uptime-x.seen > 2*patience })
	from := chunk.OffsetMax
	for _, x := range t.copies {
		if left := x.moved + patience - c.uptime; left > 0 {
			from = min(from, x.from)
			c.wakeAt(c.now.Add(left))
		}
	}
	c.run.log.Cleaner.KeepTombstonesFrom(from)
}
