package sim

import (
	"time"

	"github.com/millrace/millrace/cluster/planner"
)

// faults injects failures of nodes, links, disks and clocks.
type faults struct {
	w           *World
	wiped       int64 // when a disk was last emptied
	corruptible *node // the only node whose disk may rot, or nil
	// vanished is the machine that is lost for good, or nil.
	vanished *node
	// absentUntil is when the follower returns that absentOne keeps away.
	absentUntil int64
}

// plan schedules each kind of fault repeatedly, until the calm phase.
func (fl *faults) plan() {
	w := fl.w
	o := &w.opts
	for _, f := range []struct {
		every int64
		do    func()
	}{
		{o.crashEvery, fl.crashOne}, {o.powerEvery, fl.powerOne}, {o.cutEvery, fl.cutOne},
		{o.resetEvery, fl.resetOne}, {o.moveEvery, w.operators.moveOne}, {o.handoverEvery, w.operators.handOverOne},
		{o.doubtEvery, fl.doubtOne}, {o.diskEvery, fl.disturbOne}, {o.wipeEvery, fl.wipeOne},
		{o.rotEvery, fl.rotOne}, {o.journalEvery, fl.loseJournalOne}, {o.clockEvery, fl.setClockOne},
		{o.recreateEvery, w.operators.recreateOne}, {o.strandEvery, fl.strandOne}, {o.visitEvery, w.load.visit},
		{o.drainEvery, w.operators.drainOne}, {o.balanceEvery, w.operators.balanceOne}, {o.leaveEvery, w.operators.leaveOne},
		{o.replaceEvery, fl.replaceOne}, {o.hangEvery, fl.hangOne}, {o.agesEvery, w.ages.setClocksFar},
		{o.countEvery, w.operators.countOne}, {o.vanishEvery, fl.vanishOne}, {o.manifestEvery, fl.loseManifestOne},
		{o.limitEvery, w.operators.limitOne}, {o.restEvery, w.load.rest}, {o.absentEvery, fl.absentOne},
		{o.flapEvery, fl.flapOne}, {o.strandIdleEvery, fl.strandIdleOne}, {o.passerbyEvery, w.load.passBy},
	} {
		if f.every > 0 {
			fl.again(f.every, f.do)
		}
	}
}

func (fl *faults) again(every int64, do func()) {
	fl.w.after(fl.w.opts.pace*fl.w.between(every/4, 2*every), func() {
		if fl.w.calm {
			return
		}
		do()
		fl.again(every, do)
	})
}

func (fl *faults) crashOne() {
	if n := fl.w.anyNode(); n.up && (fl.w.ages == nil || fl.w.ages.keepTime(n)) {
		n.crash()
	}
}

// powerOne takes the power from a node, or from all, now or inside of a step
// that is to come.
func (fl *faults) powerOne() {
	if fl.w.chance(100) {
		for _, n := range fl.w.nodes {
			fl.fail(n)
		}
		return
	}
	fl.fail(fl.w.anyNode())
}

func (fl *faults) fail(n *node) {
	w := fl.w
	switch {
	case !n.up:
	case w.chance(w.opts.midTurnPerMille):
		n.fuse.changes = 1 + w.rng.IntN(20)
		n.fuse.file = ""
		if w.chance(300) {
			n.fuse.changes = 1 + w.rng.IntN(4)
			n.fuse.file = "MANIFEST"
		}
	default:
		n.blow()
		n.die()
	}
}

// cutOne stops what one node says to another, or to all, for a while.
func (fl *faults) cutOne() {
	w := fl.w
	if len(w.links) == 0 {
		return
	}
	w.stats.Cuts++
	cut := func(l *link, from int) { fl.cut(l, from, w.between(50*millisecond, 2*second)) }
	n := w.anyNode()
	switch w.rng.IntN(3) {
	case 0: // one way, one link
		l := w.links[w.rng.IntN(len(w.links))]
		cut(l, w.rng.IntN(2))
	case 1: // one way, all links of a node
		out := w.rng.IntN(2)
		for _, l := range w.links {
			for i := range l.ends {
				if l.ends[i] == n {
					cut(l, i^out)
				}
			}
		}
	default: // a node alone
		fl.isolate(n, w.between(50*millisecond, 2*second))
	}
}

// cut lets nothing pass from one end of a link for a while.
func (fl *faults) cut(l *link, from int, d int64) {
	fl.w.log("cut", "%s→%s", l.ends[from].id, l.ends[1-from].id)
	l.cut[from] = true
	l.doom()
	fl.w.after(d, func() { l.cut[from] = false })
}

func (fl *faults) isolate(n *node, d int64) {
	for _, l := range fl.w.links {
		if l.ends[0] == n || l.ends[1] == n {
			fl.cut(l, 0, d)
			fl.cut(l, 1, d)
		}
	}
}

func (fl *faults) strandOne() { fl.strand(fl.w.anyStream()) }

// strand isolates a leader with its publishers until another one is elected. It brings
// the old leader back just when the new one seems gone. The next election must choose
// between many chunks of an old epoch and a few of a newer one (A4).
func (fl *faults) strand(s *stream) {
	w := fl.w
	c, ok := w.raft.truth.Incarnation(s.inc)
	if !ok || !c.Led() || len(w.links) == 0 {
		return
	}
	n := w.node(c.Leader.Node)
	d := w.between(200*millisecond, 1500*millisecond)
	if w.raft.leader == n {
		fl.deposeOne() // who leads the metadata must not go with it
	}
	w.log("strand", "%s s%d", n.id, s.index)
	fl.isolate(n, d)
	fl.doubt(n, d)
	w.after(d-w.between(0, 60*millisecond), func() {
		if c, ok := w.raft.truth.Incarnation(s.inc); ok && c.Led() && c.Leader.Node != n.id && !w.calm {
			if l := w.raft.leader; l != nil && l.server != nil {
				l.see(n.id, planner.Up)
				if !w.reaches(l, n) && l != n {
					l.unlinked(w.link(l, n), n, goneTimeout) // the hint is wrong if n never returns
				}
			}
			fl.doubt(w.node(c.Leader.Node), w.between(50*millisecond, 500*millisecond))
		}
	})
}

func (fl *faults) resetOne() {
	if len(fl.w.links) > 0 {
		if l := fl.w.links[fl.w.rng.IntN(len(fl.w.links))]; l.up {
			l.reset()
		}
	}
}

// doubtOne makes the coordinator believe wrongly that a node is gone, or has
// another node lead the metadata, whose coordinator knows nothing of what the
// last one has begun.
func (fl *faults) doubtOne() {
	if fl.w.chance(400) {
		fl.deposeOne()
		return
	}
	fl.doubt(fl.w.anyNode(), fl.w.between(10*millisecond, second))
}

// deposeOne has the metadata led by another node.
func (fl *faults) deposeOne() {
	if fl.w.raft.leader != nil {
		fl.w.raft.depose("it is told to")
	}
}

// doubt makes whoever leads the metadata take a node for gone for a while.
func (fl *faults) doubt(n *node, d int64) {
	w := fl.w
	l := w.raft.leader
	if l == nil || !w.raft.leads(l) || l == n {
		return
	}
	w.log("doubt", "%s", n.id)
	life := l.life
	l.see(n.id, planner.Gone)
	w.after(d, func() {
		if l.lives(life) && w.reaches(l, n) {
			l.see(n.id, planner.Up)
		}
	})
}

// setClockOne sets a node's clock, forth or back.
func (fl *faults) setClockOne() {
	w := fl.w
	n := w.anyNode()
	d := time.Duration(w.between(-5000, 5000)) * time.Millisecond
	if w.chance(100) {
		d = w.jump()
	}
	if d < 0 {
		w.reach(markClockBack)
	}
	w.log("clock", "%s %v", n.id, d)
	n.skew += d
}
