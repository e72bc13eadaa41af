package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file has what a Timekeeper does between its start and the moment at which it knows the
// time, and what it keeps for its next start.
//
// A majority must take messages even if its two clocks disagree. It stamps them by the earlier
// clock, because a timestamp that is too high can't be taken back. If that clock is the wrong
// one, the messages look old later. All nodes may be down when it is corrected, so no node need
// ever see a jump. Therefore each node notes the timestamps that it writes meanwhile as a
// Correction. Every later majority includes one of the two nodes.

// lease is how far ahead a node dates the correction that it saves for its guesses, the
// timestamps that it writes before it knows the time. It saves again each time that this
// much has passed.
const lease = 30_000

// settle starts to keep the time once enough nodes have answered, and their clocks tell it.
func (k *Timekeeper) settle(wall chunk.Timestamp, monotonic int64, c *Clocks) TimeChange {
	if keeper := c.keeper(); keeper != nil {
		k.take(keeper, monotonic)
		return TimeTaken
	}
	most := c.most(wall, 0)
	k.latest = c.latest(wall)
	k.dispute = 0
	if c.majority() && len(c.Others) == 1 && k.latest > most+apartMax {
		k.dispute = int64(k.latest - most)
		if most < k.newest-apartMax && k.latest >= k.newest-apartMax { // the record rules the earlier clock out
			most = k.latest
		}
	}
	answered := c.answered()
	if magnitude(int64(most-k.medianClock)-(monotonic-k.at)) > 2*ClockSlack {
		k.since = monotonic
		k.heard = monotonic
	}
	if !answered.majority() || !k.answered {
		k.heard = monotonic
	}
	k.answered = answered.majority()
	k.settled = k.answered && k.dispute == 0 && (len(answered.Others)+1 >= c.Members || monotonic-k.heard >= ClocksWait)
	k.at = monotonic
	k.medianClock = most
	k.kept = most
	k.hadMajority = c.majority()
	return TimeBegins
}

// Dispute returns how far the only two known clocks are apart, if that keeps this node from
// knowing the time. Otherwise it returns 0.
func (k *Timekeeper) Dispute() int64 {
	if k.settled {
		return 0
	}
	return k.dispute
}

// Latest returns an upper bound on the cluster time, which may still be unknown.
func (k *Timekeeper) Latest(monotonic int64) chunk.Timestamp {
	if k.settled {
		return k.Now(monotonic)
	}
	return k.latest + chunk.Timestamp(max(monotonic-k.at, 0))
}

// Wrote notes a new chunk of messages, and reports whether ToSave may have changed. own means
// that this node stamped it. Chunks of other nodes count only during a Dispute, because they may
// be old ones of a replica that catches up.
func (k *Timekeeper) Wrote(stamp chunk.Timestamp, monotonic int64, own bool) (noted bool) {
	switch {
	case !own && k.Dispute() == 0:
		return false
	case k.settled: // the time may have been found since the chunk was stamped
		return k.correct(Correction{stamp, stamp, monotonic})
	}
	if len(k.guesses) == 0 {
		k.guesses = Corrections{{stamp, stamp, monotonic}}
	}
	g := &k.guesses[0]
	g.Floor = min(g.Floor, stamp)
	g.Stamp = min(stamp, g.Stamp+chunk.Timestamp(monotonic-g.Until))
	g.Until = monotonic
	return true
}

// correct keeps a correction of this node's own, unless its timestamps were right.
func (k *Timekeeper) correct(c Correction) (kept bool) {
	if c.Stamp+apartMax >= k.Now(c.Until)-chunk.Timestamp(max(k.at-c.Until, 0)) {
		return false
	}
	k.corrections.add(c)
	return true
}

// Load restores the corrections that ToSave returned before the node restarted. Call it before the
// Timekeeper gets its first clock readings.
func (k *Timekeeper) Load(saved Corrections) { k.loaded = slices.Clone(saved) }

// learn takes over the corrections from the disk and from other nodes, once the time is known.
func (k *Timekeeper) learn(monotonic int64, c *Clocks) {
	k.corrections.adopt(k.loaded, k.medianClock, monotonic)
	k.loaded = nil
	own := clockHistory{k.at, k.kept, k.shifts}
	for _, g := range k.guesses {
		// ForAge tolerates a timestamp that was the time ClockSlack earlier. A lower one would expire too soon.
		if g.Stamp < own.at(g.Until-ClockSlack) {
			k.corrections.add(g)
		}
	}
	k.guesses = nil
	for _, o := range c.Others {
		reading := o.Wall
		if o.Time == 0 {
			reading = k.medianClock
		}
		k.corrections.adopt(o.Corrections, reading-chunk.Timestamp(o.Age), monotonic-o.Age)
	}
}

// toTell returns the corrections that this node sends to other nodes with its clock reading.
func (k *Timekeeper) toTell(wall chunk.Timestamp, monotonic int64) Corrections {
	if k.settled {
		return k.corrections.dated(wall, monotonic)
	}
	list := slices.Clone(k.loaded)
	for _, g := range k.guesses.dated(k.Latest(monotonic), monotonic) {
		list.add(g)
	}
	return list
}

// ToSave returns what the node's next run must know, dated by most clocks.
func (k *Timekeeper) ToSave() Corrections {
	if !k.settled {
		list := slices.Clone(k.loaded)
		for _, g := range k.guesses.dated(k.latest, k.at) {
			list.add(Correction{g.Floor, g.Floor, (g.Until/lease + 2) * lease})
		}
		return list
	}
	list := slices.Clone(k.corrections)
	own := clockHistory{k.at, k.kept, k.shifts}
	for _, s := range k.shifts {
		if s.By > apartMax { // smaller ones follow the drift of the monotonic clock
			list.add(Correction{Stamp: own.at(s.To) - chunk.Timestamp(s.By), Until: s.To})
		}
	}
	for _, t := range k.laggards {
		list.add(Correction{Stamp: t.time, Until: t.monotonic})
	}
	return list.dated(k.medianClock, k.at)
}
