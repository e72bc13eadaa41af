package sim

import (
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
)

// stallAfterMS is the nodes' disk.stall_after. It is short, like all waits here.
const stallAfterMS = 600

// hang is a disk that does not answer for a while: its node runs no iteration and ends no sync. The
// product's own Judge watches it, and disks.Withdraws decides when the node cuts its links. Gossip
// is instant, and raft's own writes go on.
type hang struct {
	hangs   bool
	watched bool // until the disk is sound again
	state   disks.State
	held    []func() // what waits for the disk
}

// afterDisk is World.after for work that needs the disk.
func (n *node) afterDisk(delay int64, do func()) {
	n.w.after(delay, func() {
		if n.hang.hangs {
			n.hang.held = append(n.hang.held, do)
			return
		}
		do()
	})
}

// hangOne lets the disk of one node hang, or those of all.
func (fl *faults) hangOne() {
	w := fl.w
	nodes := []*node{w.anyNode()}
	d := w.between(200*millisecond, 3*second)
	if w.chance(150) {
		nodes = w.nodes
	}
	for _, n := range nodes {
		if n.up && !n.hang.watched {
			w.log("hang", "%s", n.id)
			n.hang = hang{hangs: true, watched: true}
			n.watchDisk(n.life, &disks.Judge{StallAfterMS: stallAfterMS}, w.now, w.now+d)
		}
	}
}

// watchDisk does what a node's watch does, from the begin of a hang until the disk is sound.
func (n *node) watchDisk(life int, judge *disks.Judge, began, until int64) {
	w := n.w
	h := &n.hang
	if h.hangs && (w.now >= until || w.calm || !n.lives(life)) {
		for _, do := range h.held {
			w.after(w.between(1, millisecond), do)
		}
		h.hangs = false
		h.held = nil
	}
	now := (w.now - began) / millisecond
	state := disks.Sound
	if n.lives(life) {
		reading := disks.Reading{Synced: true}
		if h.hangs {
			reading = disks.Reading{WaitingMS: now}
		}
		state = judge.Observe(now, reading)
	}
	was := h.state & disks.Withdrawn
	if disks.Withdraws(state|was, n.diskVoters()) && !disks.Needed(state|was, n.holdings()) {
		state |= disks.Withdrawn
	}
	h.state = state
	if (state | was).Is(disks.Withdrawn) {
		n.withdraw(state.Is(disks.Withdrawn))
	}
	h.watched = h.hangs || state != disks.Sound
	if h.watched {
		w.after(disks.ReadEveryMS*millisecond, func() { n.watchDisk(life, judge, began, until) })
	}
}

// holdings says what depends on a node.
func (n *node) holdings() disks.Holdings {
	if n.view == nil {
		return disks.Holdings{}
	}
	works := func(id protocol.NodeID) bool {
		other := n.w.node(id)
		return other != n && other.up && !other.hang.state.Is(disks.Stalled|disks.Withdrawn)
	}
	return disks.Holdings{Streams: n.view.Load(n.id).Replicas, Stranded: len(n.view.LostWithout(n.id, works)), LeadsMetadata: n.w.raft.leads(n)}
}

// diskVoters describes the members as a node sees them.
func (n *node) diskVoters() (voters []disks.Voter) {
	for member := range n.view.Nodes() {
		other := n.w.node(member.ID)
		v := disks.Voter{Self: other == n, Linked: n.linked[other.id], Disk: other.hang.state}
		if !other.up {
			v.Disk = disks.Unknown
		}
		voters = append(voters, v)
	}
	return voters
}

// withdraw keeps a node's links down, or lets them come back.
func (n *node) withdraw(on bool) {
	n.w.reach(markWithdrawn)
	for _, l := range n.w.links {
		if l.ends[0] == n || l.ends[1] == n {
			l.cut = [2]bool{on, on}
			if on && l.up {
				l.reset()
			}
		}
	}
}
