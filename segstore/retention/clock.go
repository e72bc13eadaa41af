package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Limits on how far clocks are trusted, in milliseconds.
const (
	// ClockSlack is how far apart two clocks may be that are both right. NTP keeps
	// them within a hundredth of it; the rest is for reading another node's clock
	// over a busy network.
	ClockSlack = 1_000
	// apartMax is how far apart the times of two nodes may be that agree. Each follows its
	// own clock, which may be ClockSlack away from the median.
	apartMax = 2 * ClockSlack
	// ClocksWait is how long a node that has started waits for the other members, once a
	// majority has answered. Until then no message is too old.
	ClocksWait = 10_000
	// A single node checks its clock against its newest record. If the clock is LoneJump
	// ahead, the node was down for long or the clock is wrong. The clock counts once the
	// node has run for LoneWait.
	LoneJump = 3_600_000
	LoneWait = 600_000
	// slowness divides the speed of the kept time (the cluster time that a Timekeeper reports)
	// while it is ahead of the clocks. A higher value turns a small difference between two
	// nodes' times into a larger difference in age.
	slowness = 2
	// shiftsMax bounds the remembered clock changes. Beyond it the oldest two are merged,
	// which only keeps messages longer.
	shiftsMax = 32
)

// Timekeeper derives the time from the clocks of all members. That time stamps new chunks
// and decides when messages expire, so no single machine's clock decides either.
//
//   - Time is what most clocks say: the median of those that are known. Where
//     they are even in number, the time so far has the casting vote.
//   - Time jumps forward only when newer readings confirm the jump. The clocks are read
//     at different moments, so one that was just corrected and one that was just set can
//     look like a majority.
//   - Time does not follow the clocks back. While it is ahead of them it runs at half
//     speed until they have caught up.
//   - If a majority of all members keeps another time, no message is too old on this node.
//     Once newer readings confirm that, the node takes their time, even an earlier one.
//   - Ages are measured by the monotonic clock, which nobody can set. A message is older than a day
//     if its timestamp is below what the time was a day ago. So it goes when it should, whatever
//     the clocks were set to since. If the nodes kept different times a day ago, the earliest
//     counts: that node may have stamped it.
//   - A node that starts, or that was cut off, takes over the time, and what it was
//     before, from one that has kept running with a majority. If there is none, the
//     clocks of a majority count. If those are two and disagree, the time stays
//     unknown and no message is too old (unsettled.go).
//   - Corrections record which timestamps were too low. They outlast restarts.
//
// The zero value is ready to use. The parameter monotonic is a reading of that clock in
// milliseconds.
type Timekeeper struct {
	begun   bool
	since   int64 // the monotonic time of the first Look, or of the last clock change before the time was settled
	settled bool  // a majority has agreed on the time, now or at some moment before

	// These describe the last Look, which was at the monotonic time at.
	at           int64
	medianClock  chunk.Timestamp // what most wall clocks showed; it may jump either way
	kept         chunk.Timestamp // the kept time; above medianClock after the clocks were set back
	hadMajority  bool            // the clocks of a majority were known
	isOnlyMember bool            // there are no other members

	// newest is the timestamp of the newest record that was found on disk.
	newest chunk.Timestamp

	// These fields count only until the time is settled.
	answered bool            // a majority has answered
	heard    int64           // when a majority first answered, or when the clocks were last set
	latest   chunk.Timestamp // the latest of the known clocks at the monotonic time at
	dispute  int64           // see Dispute
	guesses  Corrections     // covers the chunks that were stamped before the time was known, if any
	loaded   Corrections     // from the disk, and still dated by the clocks

	corrections Corrections // of the time before this node's start, and of its guesses

	shifts []Shift
	drift  Shift // gathers changes that are too small for a Shift of their own

	jumped   suspicion // the median clock is far ahead of the kept time
	outvoted suspicion // a majority of all members keeps another time
	laggards laggingHistories
}

// A suspicion is something that the readings show, but that newer ones must confirm.
type suspicion struct {
	holds bool
	since int64
}

// note records whether the readings still support the suspicion. It returns the readings that were
// taken since they first did.
func (s *suspicion) note(holds bool, monotonic int64, c *Clocks) (newer Clocks) {
	if !s.holds {
		s.since = monotonic
	}
	s.holds = holds
	if !holds {
		return Clocks{}
	}
	return c.within(monotonic - s.since)
}

// Shift records that the kept time gained By milliseconds on the monotonic clock, over an
// interval or in one jump.
type Shift struct {
	From int64 `json:"from"`
	To   int64 `json:"to"`
	By   int64 `json:"by"`
}

// TimeChange is the result of a Look, for the operator's log.
type TimeChange uint8

// The changes.
const (
	// TimeGoesOn: nothing is new.
	TimeGoesOn TimeChange = iota
	// TimeBegins: no other node has kept the time, so the clocks count as they are.
	TimeBegins
	// TimeTaken: another node has kept the time.
	TimeTaken
	// TimeSet: most clocks were set, or this machine was suspended.
	TimeSet
	// TimeOutvoted: a majority kept another time, and this node has taken it.
	TimeOutvoted
)

// Found notes the newest record of a log that was opened.
func (k *Timekeeper) Found(newest chunk.Timestamp) { k.newest = max(k.newest, newest) }

// Look takes the current readings of all clocks. Call it about once a second. With TimeSet,
// by is how far the majority of the clocks was moved. With TimeOutvoted, it is how far the
// kept time was moved.
//
// Look updates two times. The median clock is what most wall clocks show. The kept time, which Now
// reports, follows the median forward but not back, because timestamps in a log must not decrease.
// Here all clocks are set back by 10 s:
//
//	monotonic     0    1    11   21   22
//	median clock  100  91   101  111  112
//	kept time     100  101  106  111  112     at half speed until the median has caught up
//
// Before it updates the two times, Look may replace the kept time with another node's, even with an
// earlier one: at the start (settle), when this node can read a majority again (rejoin), or when a
// majority keeps another time (yield).
func (k *Timekeeper) Look(wall chunk.Timestamp, monotonic int64, c Clocks) (change TimeChange, by int64) {
	if !k.begun {
		k.begun = true
		k.since = monotonic
		k.at = monotonic
		k.medianClock = wall
		k.kept = wall
	}
	monotonic = max(monotonic, k.at)
	hasMajority := c.majority()
	k.isOnlyMember = c.Members == 1
	if !k.settled {
		change = k.settle(wall, monotonic, &c)
		if !k.settled {
			return TimeGoesOn, 0
		}
	}
	regainedMajority := hasMajority && !k.hadMajority
	if regainedMajority && change == TimeGoesOn && k.rejoin(monotonic, &c) {
		change = TimeTaken
	}
	outvotedBy := k.yield(wall, monotonic, &c)

	now := k.Now(monotonic)
	median := k.median(wall, monotonic, &c)
	// by is how far the median has moved beyond the time that has passed. That shows a change of
	// the clocks only if the last median came from a majority's readings, and was not extrapolated.
	by = int64(median-k.medianClock) - (monotonic - k.at)
	switch {
	case outvotedBy != 0:
		change = TimeOutvoted
		by = outvotedBy
	case change == TimeGoesOn && k.hadMajority && magnitude(by) > 2*ClockSlack:
		change = TimeSet
	}

	kept := max(now, median)
	k.recordShift(monotonic, kept, median)
	k.at = monotonic
	k.medianClock = median
	k.kept = kept
	k.hadMajority = hasMajority
	// A node whose time lags writes timestamps that are too low, so its messages look too old.
	for _, o := range c.keepers() {
		if o.Time < kept-apartMax {
			k.laggards.add(historyOf(&o, monotonic))
		}
	}
	k.learn(monotonic, &c)
	return change, by
}

// recordShift records how much the kept time has gained on the monotonic clock since the last Look.
// ForAge needs these shifts to work out what the time was at an earlier moment.
func (k *Timekeeper) recordShift(monotonic int64, kept, median chunk.Timestamp) {
	s := Shift{From: k.at, To: monotonic, By: int64(kept-k.kept) - (monotonic - k.at)}
	switch {
	case s.By > ClockSlack:
		// The clocks were set forward between two looks. Until now this node has stamped messages
		// with the old time, so an earlier date for the jump would let them expire too soon.
		k.push(Shift{From: monotonic, To: monotonic, By: s.By})
	case kept-median > ClockSlack: // the kept time is ahead of the clocks, so it runs slow
		k.push(s)
	default:
		k.adjust(s)
	}
}

// median returns the median of the members' clocks. If fewer than a majority are known, or newer
// readings have not yet confirmed a forward jump, it returns the last median plus the time that has
// elapsed since.
func (k *Timekeeper) median(wall chunk.Timestamp, monotonic int64, c *Clocks) chunk.Timestamp {
	now := k.Now(monotonic)
	most := c.most(wall, now)
	newer := k.jumped.note(c.majority() && most > now+apartMax, monotonic, c)
	switch {
	case c.majority() && !k.jumped.holds:
		return most
	case newer.majority() && newer.most(wall, now) > now+apartMax:
		k.jumped.holds = false
		return min(most, newer.most(wall, now))
	}
	return k.medianClock + chunk.Timestamp(monotonic-k.at)
}

// yield adopts the cluster time of a majority that disagrees with this node, and returns how far
// that moved the kept time. It does nothing if most wall clocks are well ahead of that majority's
// time, because those nodes are about to move their time forward too.
func (k *Timekeeper) yield(wall chunk.Timestamp, monotonic int64, c *Clocks) (moved int64) {
	now := k.Now(monotonic)
	newer := k.outvoted.note(c.outvote(now), monotonic, c)
	if !newer.outvote(now) {
		return 0
	}
	keeper := newer.keeper()
	if c.most(wall, keeper.Time) > keeper.Time+apartMax {
		return 0
	}
	if now < keeper.Time {
		k.laggards.add(clockHistory{monotonic, now, k.shifts})
	}
	k.take(keeper, monotonic)
	return int64(keeper.Time - now)
}

// take adopts another node's time and its history of shifts.
func (k *Timekeeper) take(keeper *OtherClock, monotonic int64) {
	k.settled = true
	k.hadMajority = false
	k.at = monotonic
	k.medianClock = keeper.Time
	k.kept = keeper.Time
	k.shifts = nil
	k.drift = Shift{}
	k.jumped = suspicion{}
	k.outvoted = suspicion{}
	for _, s := range historyOf(keeper, monotonic).shifts {
		k.push(s)
	}
}

// rejoin adopts the other nodes' time if their clocks were set while this node could not
// read them. Otherwise their messages would look too old or too young here.
func (k *Timekeeper) rejoin(monotonic int64, c *Clocks) bool {
	now := k.Now(monotonic)
	keeper := c.keeper()
	if keeper == nil || magnitude(int64(keeper.Time-now)) <= apartMax || keeper.Alone && keeper.Time > now {
		return false
	}
	k.take(keeper, monotonic)
	return true
}

// Now returns what time it is.
func (k *Timekeeper) Now(monotonic int64) chunk.Timestamp {
	passed := chunk.Timestamp(max(monotonic-k.at, 0))
	now := max(k.medianClock+passed, k.kept+passed/slowness)
	if !k.settled && !k.hadMajority && k.newest > 0 && monotonic-k.since < ClocksWait {
		// No other node has confirmed this machine's clock yet, so count on from the newest known
		// timestamp. Timestamps in a log never decrease, so one that is too high could not be
		// corrected.
		return min(now, k.newest+chunk.Timestamp(monotonic-k.since))
	}
	return now
}

// Settled reports whether the time is known.
func (k *Timekeeper) Settled() bool { return k.settled }

// Most returns the median of the clocks, or false if too few are known.
func (k *Timekeeper) Most(monotonic int64) (chunk.Timestamp, bool) {
	return k.medianClock + chunk.Timestamp(max(monotonic-k.at, 0)), k.hadMajority && (k.settled || k.dispute > 0)
}

// Told returns this node's answer when another node reads its clock.
func (k *Timekeeper) Told(wall chunk.Timestamp, monotonic int64) OtherClock {
	told := OtherClock{Wall: wall, Corrections: k.toTell(wall, monotonic), Dispute: k.Dispute()}
	if k.settled {
		told.Time = k.Now(monotonic)
		told.Slow = k.kept > k.medianClock
		told.Alone = !k.hadMajority
		told.Outvoted = k.outvoted.holds
		for _, s := range k.shifts {
			told.Shifts = append(told.Shifts, Shift{monotonic - s.From, monotonic - s.To, s.By})
		}
	}
	return told
}

// ForAge returns the time for a retention by age: a message expires if its timestamp is more
// than age below it. It returns false while the time is unknown or outvoted, and then
// nothing expires.
func (k *Timekeeper) ForAge(age, monotonic int64) (chunk.Timestamp, bool) {
	if !k.settled || k.outvoted.holds || k.isOnlyMember && k.newest > 0 && monotonic-k.since < LoneWait && k.Now(k.since) > k.newest+LoneJump {
		return 0, false
	}
	slack := int64(ClockSlack)
	if k.isOnlyMember {
		slack = 0 // no other node has written timestamps by a clock of its own
	}
	return k.before(monotonic, age+slack) + chunk.Timestamp(age), true
}

// before returns what the time was so many milliseconds ago.
func (k *Timekeeper) before(monotonic, ago int64) chunk.Timestamp {
	own := clockHistory{monotonic, k.Now(monotonic), k.shifts}
	then := monotonic - ago
	return k.corrections.earliest(then, k.laggards.earliest(then, own.at(then)))
}

// adjust sums up the small corrections that follow the clocks, and records them once they
// matter.
func (k *Timekeeper) adjust(s Shift) {
	if k.drift.By == 0 {
		k.drift.From = s.From
	}
	k.drift.To = s.To
	k.drift.By += s.By
	if magnitude(k.drift.By) > ClockSlack {
		k.push(k.drift)
		k.drift = Shift{}
	}
}

func (k *Timekeeper) push(s Shift) {
	if n := len(k.shifts); n > 0 {
		if last := &k.shifts[n-1]; last.To == s.From && last.By < 0 && s.By < 0 { // time runs slow still
			last.To = s.To
			last.By += s.By
			return
		}
	}
	k.shifts = append(k.shifts, s)
	if len(k.shifts) > shiftsMax {
		first := k.shifts[0]
		second := &k.shifts[1]
		// The merged shift is a late jump without any slowdown, so no message expires early.
		*second = Shift{second.To, second.To, max(first.By, 0) + max(second.By, 0)}
		k.shifts = slices.Delete(k.shifts, 0, 1)
	}
}

func magnitude(n int64) int64 { return max(n, -n) }
