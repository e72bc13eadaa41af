package replication

import (
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// This file writes the times of use that the stored offsets themselves don't show (rule F10 in
// replication/PROTOCOL.md). The cap chooses its victims by them.

// usePoll schedules the polls that find the consumers which run without storing a new offset, as on a quiet stream.
//
// The pause between two is the age of the youngest name. That measures each name's time of use to within a half, and
// costs a stream with old names almost nothing.
type usePoll struct {
	due atomic.Int64 // the monotonic time of the next one, or 0 for none; any goroutine may read it

	last, lastNewName chunk.Timestamp // monotonic
	names             uint64          // the stored and the evicted ones, to notice a new name
	polling           bool
}

// usePollPauseMax is small beside the hour from which a name counts as established.
const usePollPauseMax = chunk.Timestamp(10 * time.Minute / time.Millisecond)

// restart takes all names for new, because the last leader may not have written what it knew.
func (c *usePoll) restart(now chunk.Timestamp) {
	c.last = now
	c.lastNewName = now
}

func (c *usePoll) stop() {
	c.due.Store(0)
	c.polling = false
}

// usePollIsDue may be called from any goroutine.
func (p *pacing) usePollIsDue(now chunk.Timestamp) bool {
	due := chunk.Timestamp(p.usePoll.due.Load())
	return due != 0 && due <= now && p.mayWriteTimes()
}

func (p *pacing) scheduleUsePoll(stats *tracking.Stats) {
	c := &p.usePoll
	names := uint64(stats.Offsets) + stats.OffsetsEvicted
	if names > c.names {
		c.lastNewName = p.core.monotonic
	}
	c.names = names
	if !p.accepts() || stats.Offsets == 0 {
		c.due.Store(0)
		return
	}
	c.due.Store(int64(c.last + min(max(c.last-c.lastNewName, 1), usePollPauseMax)))
}

func (p *pacing) beginUsePoll() {
	if !p.accepts() || !p.usePollIsDue(p.core.monotonic) {
		return
	}
	p.usePoll.last = p.core.monotonic
	p.usePoll.polling = true
	if p.usage.polls() {
		p.usage.poll()
	} else {
		p.finishUsePoll()
	}
}

// polled runs after each poll.
func (p *pacing) polled() {
	p.renewGrace()
	if p.usePoll.polling {
		p.finishUsePoll()
	}
}

func (p *pacing) finishUsePoll() {
	c := p.core
	p.usePoll.polling = false
	if !p.accepts() || c.ending() || !p.stores.open() || c.stream.Settings.Restoring || c.node.disk.slowsOffsetCommits() {
		return
	}
	if p.beginTimes() {
		p.pending.NoteSubscribed(c.run.log.Tracking(), p.usage.names, p.timeOfUseNow())
		p.writeTimes()
	}
}

// mayWriteTimes reports whether all nodes can read times of use.
func (p *pacing) mayWriteTimes() bool {
	return p.core.node.config.Store.Journal().InForce(journal.Format10)
}

// timeOfUseNow is the present time. The stamp alone would not do, because a mirror's is that of its last message.
func (p *pacing) timeOfUseNow() chunk.Timestamp {
	return max(p.core.stamp, p.core.node.time.Time(p.core.now))
}

// beginTimes makes the log keep times of use, if it may. It returns false if the replica has stopped.
func (p *pacing) beginTimes() bool {
	if p.core.run.log.Tracking().KeepsTimes() || !p.mayWriteTimes() {
		return true
	}
	_, ok := p.core.appendControl(chunk.Delta, 0, tracking.AppendTimesStart(nil, p.timeOfUseNow()))
	return ok
}

// copyTimes takes the times of use of offsets that were just copied, and reports whether the log needs any.
func (p *pacing) copyTimes(copied []TrackingChange) (needed bool) {
	if len(copied) == 0 || !p.mayWriteTimes() || !p.beginTimes() {
		return false
	}
	now := p.timeOfUseNow()
	for i := range copied {
		needed = p.pending.CopyUse(p.core.run.log.Tracking(), copied[i].Reference, copied[i].Use, now) || needed
	}
	return needed
}

// writeTimes writes the times of use about which the log is much mistaken.
func (p *pacing) writeTimes() {
	c := p.core
	for c.failed == nil {
		times := p.pending.TakeTimes(nil, c.run.log.Tracking(), p.timeOfUseNow())
		if len(times) == 0 || !p.roll(plan.AppendingDelta) {
			return
		}
		c.appendControl(chunk.Delta, 0, times)
	}
}
