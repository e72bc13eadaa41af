package replication

import (
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// A timeKeeper compares the clocks every compareEvery, and more often until it knows the
// time. A clock that is set takes effect at the next comparison.
const (
	compareEvery      = time.Second
	compareEveryFirst = 20 * time.Millisecond
)

// timeKeeper keeps the cluster time for one node. Timestamps and ages follow the clocks
// of all members, so one wrong clock cannot expire messages. Methods take now, a
// recent reading of the local clock, which saves reading it again.
type timeKeeper struct {
	clock   Clock
	started time.Time
	clocks  func() retention.Clocks
	changed func(change retention.TimeChange, by time.Duration)
	file    correctionsFile

	mu     sync.Mutex // guards the fields below
	keeper retention.Timekeeper
	due    time.Duration // monotonic time of the next comparison
	slept  time.Duration // how long the machine had been suspended at the last comparison
}

// newTimeKeeper returns a timeKeeper with the clock corrections that the node saved before
// its restart.
func newTimeKeeper(c *Config) *timeKeeper {
	k := &timeKeeper{
		clock: c.Clock, started: c.Clock.Now(), clocks: c.Clocks, changed: c.TimeChanged,
		file: correctionsFile{store: c.Store, clock: c.Clock, failed: c.CorrectionsFailed},
	}
	k.keeper.Load(k.file.load())
	k.compare(k.started)
	return k
}

// Monotonic returns the time since a fixed moment. Setting the clock does not affect it.
func (k *timeKeeper) Monotonic(now time.Time) time.Duration {
	if c, ok := k.clock.(MonotonicClock); ok {
		return c.Monotonic()
	}
	return now.Sub(k.started)
}

// compare compares the clocks if that is due. It returns the monotonic time in milliseconds,
// including the time for which the machine was suspended.
func (k *timeKeeper) compare(now time.Time) (monotonic int64) {
	passed := k.Monotonic(now)
	k.mu.Lock()
	monotonic = (passed + k.slept).Milliseconds()
	due := passed >= k.due
	if due {
		k.due = passed + compareEveryFirst
		if k.keeper.Settled() {
			k.due = passed + compareEvery
		}
	}
	k.mu.Unlock()
	if !due {
		return monotonic
	}
	clocks := retention.Clocks{Members: 1}
	if k.clocks != nil {
		clocks = k.clocks()
	}
	k.mu.Lock()
	if _, real := k.clock.(SystemClock); real {
		k.slept = suspended()
	}
	monotonic = (passed + k.slept).Milliseconds()
	change, by := k.keeper.Look(chunk.Timestamp(now.UnixMilli()), monotonic, clocks)
	k.file.save(k.keeper.ToSave())
	k.mu.Unlock()
	if change != retention.TimeGoesOn && k.changed != nil {
		k.changed(change, time.Duration(by)*time.Millisecond)
	}
	return monotonic
}

// Time returns the cluster time.
func (k *timeKeeper) Time(now time.Time) chunk.Timestamp {
	monotonic := k.compare(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keeper.Now(monotonic)
}

// Estimate returns the cluster time by the last comparison, even if another is due.
func (k *timeKeeper) Estimate(now time.Time) chunk.Timestamp {
	passed := k.Monotonic(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keeper.Now((passed + k.slept).Milliseconds())
}

// TimeForAge returns the time against which a maximum age is checked. It returns false
// while the time is too uncertain for anything to expire.
func (k *timeKeeper) TimeForAge(age time.Duration, now time.Time) (chunk.Timestamp, bool) {
	monotonic := k.compare(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keeper.ForAge(age.Milliseconds(), monotonic)
}

// Found records the newest timestamp of a log that was just opened.
func (k *timeKeeper) Found(newest chunk.Timestamp) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.keeper.Found(newest)
}

// Wrote notes a new chunk of messages. own means that this node stamped it.
func (k *timeKeeper) Wrote(stamp chunk.Timestamp, own bool, now time.Time) {
	passed := k.Monotonic(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.keeper.Wrote(stamp, (passed + k.slept).Milliseconds(), own) {
		k.file.save(k.keeper.ToSave())
	}
}

// Latest returns an upper bound on the cluster time, which may still be unknown.
func (k *timeKeeper) Latest(now time.Time) chunk.Timestamp {
	monotonic := k.compare(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keeper.Latest(monotonic)
}

// Announcement returns the clock and cluster time that this node reports to others.
func (k *timeKeeper) Announcement(now time.Time) retention.OtherClock {
	monotonic := k.compare(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.keeper.Told(chunk.Timestamp(now.UnixMilli()), monotonic)
}

// Majority returns the time that most members' clocks show, or false if too few
// clocks are known.
func (k *timeKeeper) Majority(now time.Time) (time.Time, bool) {
	monotonic := k.compare(now)
	k.mu.Lock()
	defer k.mu.Unlock()
	most, known := k.keeper.Most(monotonic)
	return time.UnixMilli(int64(most)), known
}
