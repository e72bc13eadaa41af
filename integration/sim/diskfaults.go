package sim

import (
	"encoding/binary"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// disturbOne fails an operation of a node's disk.
func (fl *faults) disturbOne() {
	w := fl.w
	n := w.anyNode()
	if !n.up {
		return
	}
	w.stats.DiskFaults++
	rule := vfstest.Rule{After: w.rng.IntN(6), Times: 1, Fault: vfstest.Fault{Err: syscall.EIO}}
	switch w.rng.IntN(3) {
	case 0:
		rule.Ops = vfstest.OpSync
		rule.Sync = []vfstest.SyncFailure{vfstest.BytesStayDirty, vfstest.BytesLostAtCrash, vfstest.BytesDropped}[w.rng.IntN(3)]
		rule.Path = "*.seg"
	case 1:
		rule.Ops = vfstest.OpWrite
		rule.Path = "*.seg"
		rule.Short = w.rng.IntN(100)
	default:
		rule.Ops = vfstest.OpSync // of the journal, MANIFEST and the shared log too
	}
	w.log("disk", "%s fails %v", n.id, rule.Ops)
	n.rules = append(n.rules, n.disk.Add(rule))
}

// heal ends the faults of a node's disk.
func (n *node) heal() {
	for _, rule := range n.rules {
		n.disk.Lift(rule)
	}
	n.rules = nil
}

// wipeOne empties a node's disk if a majority remains. Not every other node needs all
// committed chunks: the emptied node does not count (D1), and any majority without it
// includes a node that has them.
func (fl *faults) wipeOne() {
	n := fl.w.anyNode()
	if len(fl.w.nodes) < 3 || !n.up || !fl.maySpareDisk(n) {
		return
	}
	fl.wipe(n)
}

func (fl *faults) wipe(n *node) {
	fl.w.log("wipe", "%s", n.id)
	fl.wiped = fl.w.now
	fl.w.operators.empty(n)
}

// maySpareDisk allows the loss of one copy, if every member counts and no other node is
// down.
func (fl *faults) maySpareDisk(n *node) bool {
	w := fl.w
	for _, other := range w.nodes {
		if _, member := w.raft.truth.Node(other.id); !other.up || !other.entered || other.meta.emptied || !member {
			return false
		}
	}
	if fl.corruptible != nil && fl.corruptible != n {
		return false // that is where the one bad copy may be
	}
	for _, s := range w.living() {
		c, ok := w.raft.truth.Incarnation(s.inc)
		if !ok {
			return false
		}
		for _, r := range c.Replicas {
			if !r.Voter || r.NonVoting {
				return false
			}
			if _, _, p := w.node(r.Node).replica(s); r.Node != n.id && (p == nil || p.NonVoting()) {
				return false // what it holds does not count, though the metadata has not heard
			}
			if _, holds := c.Replica(n.id); holds && staying(c) < 3 {
				return false
			}
		}
	}
	return true
}

// replaceOne lets a bare majority commit, empties the disk of one of its followers, and then
// takes the leader away. If the emptied node counted (D1), it would form a majority with the
// nodes that missed the commit.
func (fl *faults) replaceOne() {
	w := fl.w
	s := w.anyStream()
	c, ok := w.raft.truth.Incarnation(s.inc)
	if !ok || !c.Led() || len(c.Replicas) < 3 {
		return
	}
	leader := w.node(c.Leader.Node)
	others := slices.DeleteFunc(slices.Clone(c.Replicas), func(r catalog.Replica) bool { return r.Node == leader.id })
	w.rng.Shuffle(len(others), func(i, j int) { others[i], others[j] = others[j], others[i] })
	n := w.node(others[0].Node)
	d := w.between(500*millisecond, 2*second)
	for _, r := range others[c.Configuration().Quorum()-1:] {
		l := w.link(leader, w.node(r.Node))
		fl.cut(l, 0, d)
		fl.cut(l, 1, d)
	}
	w.after(w.between(10*millisecond, 200*millisecond), func() {
		if !w.calm && n.up && fl.maySpareDisk(n) {
			fl.wipe(n)
			w.after(w.between(100*millisecond, second), func() {
				if !w.calm && leader.up {
					leader.crash()
				}
			})
		}
	})
}

// mayDamage requires a leader, and that all other nodes hold the committed chunks durably.
func (fl *faults) mayDamage(n *node) bool {
	if !fl.maySpareDisk(n) {
		return false
	}
	for _, s := range fl.w.living() {
		c, _ := fl.w.raft.truth.Incarnation(s.inc)
		if !c.Led() {
			return false
		}
		for _, r := range c.Replicas {
			if r.Node != n.id && !fl.w.checker.holdsAll(fl.w.node(r.Node), s) {
				return false
			}
		}
	}
	return true
}

// rotOne flips a bit in a segment file. It always picks the same node, so a good copy
// remains. In the active file, recovery or the scrub finds the damage.
func (fl *faults) rotOne() {
	w := fl.w
	n := fl.corruptible
	if n == nil {
		n = w.anyNode()
		if len(w.nodes) < 3 || !n.up || !fl.mayDamage(n) {
			return
		}
	}
	var files []string
	newest := map[string]bool{}
	for _, s := range w.living() {
		dir := ""
		dirs, _ := n.mem.List("d/streams")
		for _, d := range dirs {
			if strings.HasSuffix(d.Name, s.inc.String()) {
				dir = path.Join("d/streams", d.Name)
			}
		}
		list, _ := n.mem.List(dir)
		last := ""
		for _, f := range list {
			if !strings.HasSuffix(f.Name, ".seg") || f.Size == 0 {
				continue
			}
			var first chunk.LSN
			_, _ = fmt.Sscanf(f.Name, "%d.", &first)
			if last != "" && first-1 > s.ghost.commit {
				files = files[:len(files)-1] // what is not committed may be nowhere else
			}
			last = path.Join(dir, f.Name)
			files = append(files, last)
		}
		newest[last] = true
	}
	if len(files) == 0 {
		return
	}
	file := files[w.rng.IntN(len(files))]
	if n.up && newest[file] && w.chance(500) {
		n.crash()
	}
	at := w.rng.Uint64()
	bit := byte(1) << w.rng.IntN(8)
	hit := false
	err := n.mem.Edit(file, func(b []byte) []byte {
		good := uint64(len(b))
		if newest[file] {
			good = provenBytes(b)
		}
		hit = good > 0
		if hit {
			at %= good
			b[at] ^= bit
		}
		return b
	})
	if err != nil || !hit {
		return
	}
	fl.corruptible = n
	w.reach(markRot)
	w.log("rot", "%s %s byte %d", n.id, file, at)
}

// loseJournalOne takes a node's journal from it, or a bit of it, or half of its shared log, if the
// others can do without the node.
func (fl *faults) loseJournalOne() {
	w := fl.w
	n := w.anyNode()
	if len(w.nodes) < 3 || !n.up || !fl.mayDamage(n) {
		return
	}
	w.reach(markJournalLost)
	w.log("journal", "%s", n.id)
	shared := n.store.Journal().InForce(journal.Format3)
	n.crash()
	const journal = "d/journal/JOURNAL"
	if shared && w.chance(300) {
		n.loseSharedLog()
	} else if w.chance(500) {
		_ = n.mem.Remove(journal)
		_ = n.mem.SyncDir("d/journal")
	} else {
		at := w.rng.Uint64()
		_ = n.mem.Edit(journal, func(b []byte) []byte {
			b[at%uint64(len(b))] ^= 4
			return b
		})
	}
	fl.wiped = w.now
	for _, s := range w.streams {
		delete(n.known, s.inc)
	}
}

// provenBytes returns how much of an unsealed file its later chunks prove to have been
// synced. Bit rot beyond that looks like a torn tail.
func provenBytes(b []byte) uint64 {
	type chunkEnd struct {
		end         uint64
		lsn, synced chunk.LSN
	}
	var places []chunkEnd
	for at := uint64(0); at < uint64(len(b)); {
		head, data, err := chunk.Peek(b[at:])
		if err != nil {
			break
		}
		lsn := binary.BigEndian.Uint64(b[at+8:])
		synced := binary.BigEndian.Uint64(b[at+16:])
		at += uint64(head + data)
		places = append(places, chunkEnd{at, chunk.LSN(lsn), chunk.LSN(synced)})
	}
	synced := chunk.LSN(0)
	for i := len(places) - 1; i >= 0; i-- {
		if places[i].lsn <= synced {
			return places[i].end
		}
		synced = max(synced, places[i].synced)
	}
	return 0
}
