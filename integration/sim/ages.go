package sim

import (
	"slices"
	"time"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// ages drives the runs that test retention by age. They last hours, with little traffic and
// few other faults. Clocks jump by hours: on one node, on all running nodes, or while all
// are down. No single clock may decide timestamps or which messages expire.
type ages struct {
	w    *World
	most int64 // how old messages may become, in microseconds
	// off is the error of most clocks. After they were set back, the kept time runs slowly
	// until the moment ahead. Until then, timestamps may have the earlier error, before.
	off, before time.Duration
	ahead       int64
	// forgot is when all nodes were last down, and offThen the error of most clocks at their
	// return. The nodes have only timestamps then, so they take a jump for elapsed time.
	forgot  int64
	offThen time.Duration
	set     int64 // when a clock was set last
	// left lists the errors that running nodes' clocks have left since then, and when they did.
	left []stored
	// anyStamps means that nodes may have to write while they can't know which clock is right.
	anyStamps bool
}

// stored says when a message was written, and how far its timestamp is off.
type stored struct {
	at  int64
	off time.Duration
}

// agesEvery is how often a seed is such a run.
const agesEvery = 16

const (
	agesPace  = 1500
	clockJump = 2 * time.Hour
	// lateMost is how long an expired message may stay, beyond the quarter of the age limit
	// that a unit spans. A node may be down, and retention may run late.
	lateMost = 3 * 60 * second
	// earlyMost is how much earlier messages may go: nodes read each other's clocks over
	// a network, and time goes slow after they were set back.
	earlyMost = 5 * second
	// stampsOff is how far timestamps may be from most clocks. It takes a while until
	// nodes know them, after a start or after clocks were set.
	stampsOff     = 5 * time.Second
	clocksNoticed = 10 * second
)

// drawAges makes a run of hours.
func (w *World) drawAges() {
	o := &w.opts
	const minute = 60 * second
	w.ages = &ages{w: w}
	w.ages.limit(w.between(8*minute, 30*minute))
	o.pace = agesPace
	o.retainEvery = 10 * time.Second
	o.length = w.between(6, 12) * w.ages.most
	o.downMax = minute
	o.visitEvery = 0
	o.faultless = false
	if o.nodes == 1 {
		o.nodes = 3
		o.replicas = 3
	}
	o.powerEvery = 0
	o.resetEvery = 0
	o.moveEvery = 0
	o.doubtEvery = 0
	o.diskEvery = 0
	o.wipeEvery = 0
	o.rotEvery = 0
	o.hangEvery = 0
	o.journalEvery = 0
	o.clockEvery = 0
	o.recreateEvery = 0
	o.strandEvery = 0
	o.drainEvery = 0
	o.balanceEvery = 0
	o.leaveEvery = 0
	o.replaceEvery = 0
	o.crashEvery = 12 * minute / agesPace
	o.cutEvery = 20 * minute / agesPace
	o.handoverEvery = 12 * minute / agesPace
	o.agesEvery = w.ages.most / agesPace
}

// limit gives the streams a max-age as their only limit.
func (a *ages) limit(most int64) {
	a.most = most
	s := &a.w.opts.settings
	s.RetainBytes = 0
	s.RetainAge = time.Duration(most) * time.Microsecond
	s.Log.MaxAge = s.RetainAge
}

// founded draws a node's initial clock error. About half of the clusters start with one
// wrong clock.
func (a *ages) founded() time.Duration {
	off := a.w.jump()
	for _, n := range a.w.nodes {
		if n.skew != 0 {
			return 0
		}
	}
	if !a.w.chance(500 / a.w.opts.nodes) {
		return 0
	}
	return off
}

// setClocksFar sets clocks by hours.
func (a *ages) setClocksFar() {
	w := a.w
	a.checkLate()
	running := 0
	for _, n := range w.nodes {
		if n.up {
			running++
		}
	}
	switch kind := w.rng.IntN(4); {
	case kind < 2:
		a.setClockWrong(kind == 0)
	case kind == 2 && 2*running > len(w.nodes):
		w.reach(markClocksSet)
		a.left = append(a.left, stored{w.now, a.off})
		a.setMost()
		for _, n := range w.nodes {
			if n.up {
				a.setClock(n, a.off)
			}
		}
	case kind == 3:
		w.reach(markClocksDown)
		a.setMost()
		a.forgot = w.now
		a.offThen = a.off
		a.left = nil
		for _, n := range w.nodes {
			if n.up {
				n.crash()
			}
			a.setClock(n, a.off)
		}
	}
}

// setClockWrong has the clock of one node differ from all others', now or when it
// starts again. The clocks that differed before are set right first, often so shortly before
// that the other nodes still hold their wrong readings.
func (a *ages) setClockWrong(down bool) {
	w := a.w
	for _, n := range w.nodes {
		if n.skew != a.off {
			a.setClock(n, a.off)
		}
	}
	pause := w.between(2*clocksNoticed, 60*second)
	if w.chance(500) {
		pause = w.between(millisecond, second)
	}
	w.after(pause, func() {
		one := w.anyNode()
		if c, ok := w.raft.truth.Incarnation(w.anyStream().inc); ok && c.Led() && w.chance(600) {
			one = w.node(c.Leader.Node)
		}
		switch {
		case w.calm:
			return
		case down && one.up && a.keepTime(one):
			one.crash()
		case one.up:
			w.reach(markClockLeads)
		}
		a.setClock(one, a.off+w.jump())
	})
}

func (a *ages) setClock(n *node, off time.Duration) {
	a.w.log("clock", "%s is off by %v", n.id, off)
	n.skew = off
	a.set = a.w.now
}

// setMost toggles the error of most clocks between zero and a jump.
func (a *ages) setMost() {
	if a.w.now > a.ahead {
		a.before = a.off
	}
	a.before = max(a.before, a.off)
	if a.off != 0 {
		a.off = 0
	} else {
		a.off = a.w.jump()
	}
	a.ahead = a.w.now + 2*(a.before-a.off).Microseconds() // at half speed
}

// age returns how old a message is at least and at most, as far as a cluster can
// tell. One that was down as a whole knows only what its clocks say now.
func (a *ages) age(x stored, now int64) (least, most int64) {
	age := now - x.at
	gained := int64(0)
	if x.at < a.forgot {
		gained = (a.offThen - x.off).Microseconds()
	}
	return age + min(gained, 0), age + max(gained, 0)
}

// checkAge checks that no message is removed too early.
func (a *ages) checkAge(n *node, s *stream, log *segstore.Log) {
	first := log.First()
	if first == 0 || int(first) > len(s.ghost.when) {
		return
	}
	a.w.reach(markAged)
	if _, age := a.age(s.ghost.when[first-1], a.w.now); age < a.most-earlyMost {
		a.w.violate("max-age", "%s has given up offset %d of %s after %s, it may stay for %s", n.id, first-1, s, span(age), span(a.most))
	}
}

// lateAfter is the age by which a message must be gone. With a timestamp in the future, the
// age counts from when a leader first saw the message.
func (a *ages) lateAfter(now int64) int64 {
	if now-2*a.most < a.ahead {
		return 2*a.most + lateMost
	}
	return a.most*5/4 + lateMost
}

// knownAge returns the least age that a leader can prove. A timestamp from before the clocks
// were set back proves too little. The leader then counts from when it saw the message, and
// a restart begins that count again. Setting the clocks forward past that timestamp proves
// nothing either: running nodes don't take a jump for elapsed time.
func (a *ages) knownAge(x stored, leader *node) int64 {
	now := a.w.now
	age, _ := a.age(x, now)
	reached := x.at + (x.off - a.off).Microseconds() // when the clocks reached the timestamp
	for _, l := range a.left {
		reached = max(reached, min(l.at, x.at+(x.off-l.off).Microseconds()))
	}
	if reached-x.at <= stampsOff.Microseconds() {
		return age
	}
	return min(age, max(now-reached, now-leader.began))
}

// knownUnitAge is knownAge for the first of these messages. It goes together with those that may
// share its unit, so a timestamp in the future among them holds it too.
func (a *ages) knownUnitAge(messages []stored, leader *node) int64 {
	first := messages[0]
	age := a.knownAge(first, leader)
	for _, x := range messages {
		if x.at-first.at > a.most/4 {
			break
		}
		age = min(age, a.knownAge(x, leader)+x.at-first.at)
	}
	return age
}

// checkLate checks that each leader has removed its expired messages.
func (a *ages) checkLate() {
	w := a.w
	for _, s := range w.living() {
		c, ok := w.raft.truth.Incarnation(s.inc)
		if !ok || !c.Led() {
			continue
		}
		n := w.node(c.Leader.Node)
		_, log, p := n.replica(s)
		if p == nil || p.Role() != protocol.Leading || int(log.First()) >= len(s.ghost.when) {
			continue
		}
		if age := a.knownUnitAge(s.ghost.when[log.First():], n); age > a.lateAfter(w.now) {
			w.violate("max-age", "%s keeps offset %d of %s for %s, it may stay for %s", c.Leader.Node, log.First(), s, span(age), span(a.most))
		}
	}
}

// checkStamp checks that timestamps agree with most clocks.
func (a *ages) checkStamp(n *node, s *stream, h *chunk.Header) {
	w := a.w
	off := time.UnixMilli(int64(h.Timestamp)).Sub(epochOfTime.Add(time.Duration(w.now) * time.Microsecond))
	s.ghost.seen[h.Tail()] = stored{w.now, off}
	if h.Type != chunk.User || a.anyStamps || w.now-max(a.set, n.began) < clocksNoticed {
		return
	}
	highest := a.off
	if w.now < a.ahead {
		highest = max(highest, a.before)
	}
	if off < a.off-stampsOff || off > highest+stampsOff {
		w.violate("timestamps", "%s stamps %v of %s with a time that is off by %v, most clocks are by %v", n.id, h.Tail(), s, off, a.off)
	}
}

// keepTime tells whether another node has run for long enough to know the time
// when a node restarts.
func (a *ages) keepTime(but *node) bool {
	return slices.ContainsFunc(a.w.nodes, func(n *node) bool { return n != but && n.up && a.w.now-n.began > 60*second })
}

func span(microseconds int64) string {
	return (time.Duration(microseconds) * time.Microsecond).Round(time.Millisecond).String()
}

// grow lets so much time pass that all messages are too old, and checks that they
// are gone.
func (a *ages) grow() {
	w := a.w
	w.opts.pace = agesPace
	begin := w.now
	w.run(w.now+a.lateAfter(w.now), nil)
	for _, s := range w.living() {
		for _, id := range w.meta.members(s) {
			if _, log, _ := w.node(id).replica(s); w.failure == nil && log != nil && int(log.First()) < len(s.ghost.uids) {
				w.violate("max-age", "%s keeps offset %d of %s, of %d, after %s without messages", id, log.First(), s, len(s.ghost.uids), span(w.now-begin))
			}
		}
	}
}
