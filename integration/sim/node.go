package sim

import (
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// node is one process with its disk. Each start begins a new life, and cancels the events of
// earlier lives.
type node struct {
	w     *World
	index int
	id    protocol.NodeID

	mem  *vfstest.Mem
	disk *vfstest.Faulty
	// rules are the faults that it may still have.
	rules []*vfstest.Rule
	up    bool
	life  int
	// dead means that the power failed during the current step. The rest of the step has no
	// effect.
	dead bool
	fuse fuse
	hang hang

	store   *segstore.Store
	repl    *replication.Node
	ready   []*replication.Replica
	turning bool
	skew    time.Duration
	clocks  map[protocol.NodeID]reading
	began   int64 // of this life

	meta   metaDisk
	server *server
	// view is what the node shows of the catalog; it stays while the node is down.
	view *catalog.State
	// entered: the view shows all that was committed when this life began.
	entered      bool
	joined       bool                     // it has caught up with the metadata; it may still wait for clocks
	gone         map[protocol.NodeID]bool // whom this node sees as gone
	linked       map[protocol.NodeID]bool // to whom it has a link now
	wishes       *planner.Proposals
	carrying     bool // wishes are on their way
	host         *host
	offsetSender *offsetSender

	known map[chunk.Incarnation]*replicaGhost
	// given is what was known of replicas that this node has given up.
	given    map[chunk.Incarnation]*replicaGhost
	scrubber *segstore.Scrubber
}

// fuse plans a power loss in the middle of a step.
type fuse struct {
	changes int          // disk changes until the power fails; 0 if none is planned
	file    string       // only changes of files with this in their names count
	left    *vfstest.Mem // the disk as the power loss left it
}

func (w *World) node(id protocol.NodeID) *node { return w.nodes[int(id[1]-'1')] }

// lives reports whether the given life of the node is still running.
func (n *node) lives(life int) bool { return n.up && n.life == life && !n.dead }

// scheduler runs the iterations of one life, each as an event.
type scheduler struct {
	n    *node
	life int
}

func (s scheduler) Ready(r *replication.Replica) {
	s.n.ready = append(s.n.ready, r)
	s.n.schedule()
}

func (s scheduler) Close() {}

func (n *node) schedule() {
	if n.turning || len(n.ready) == 0 {
		return
	}
	n.turning = true
	life := n.life
	n.afterDisk(n.w.between(1, 100), func() {
		if !n.lives(life) {
			return
		}
		n.turning = false
		n.iteration()
		n.schedule()
	})
}

// iteration lets one replica run an iteration, and looks at what came of it.
func (n *node) iteration() {
	r := n.ready[0]
	n.ready = slices.Delete(n.ready, 0, 1)
	n.w.stats.Iterations++
	if r.Iterate() {
		n.ready = append(n.ready, r)
	}
	if n.dead {
		n.die()
		return
	}
	n.w.checker.checkReplica(n, r)
}

// start opens the disk and all replicas that are on it.
func (n *node) start() {
	w := n.w
	n.life++
	n.up = true
	n.dead = false
	n.turning = false
	n.fuse.changes = 0
	n.ready = nil
	n.offsetSender = &offsetSender{n: n, life: n.life, asked: map[chunk.Incarnation]askedLeader{}}
	n.clocks = map[protocol.NodeID]reading{}
	n.began = w.now
	n.entered = false
	n.joined = false
	n.carrying = false
	n.gone = map[protocol.NodeID]bool{}
	n.linked = map[protocol.NodeID]bool{}
	n.wishes = planner.NewProposals(n.id)
	life := n.life
	w.log("start", "%s life %d", n.id, n.life)
	w.stats.Starts++
	n.mem.Observe(n.burn)
	n.disk = vfstest.NewFaulty(n.mem)
	n.rules = nil
	syncer := vfs.NewInlineSyncer()
	syncer.Defer(func(sync func()) {
		n.afterDisk(w.between(20, w.opts.syncMax), func() {
			if n.lives(life) {
				sync()
				if n.dead {
					n.die()
				}
			}
		})
	})
	store, err := segstore.NewStore(segstore.Options{FS: n.disk, Dir: "d", Syncer: syncer, CacheBytes: w.opts.cache, HandlesMax: 8, SharedLogBytes: w.sharedLogBytes()})
	if n.dead {
		n.die()
		return
	}
	if err != nil {
		w.violate("I25", "%s does not start: %v", n.id, err)
		return
	}
	n.store = store
	n.checkpoint(life)
	if n.dead {
		n.die()
		return
	}
	n.repl = replication.NewNode(replication.Config{
		ID: n.id, Store: store, Clock: clock{n, life}, Scheduler: scheduler{n, life}, Transport: transport{n, life},
		Limits: w.opts.limits, RetainEvery: w.opts.retainEvery, Clocks: n.otherClocks, CompactBytesPerSecond: w.opts.compactRate,
		Disk: w.opts.disk, TombstonePatience: w.opts.tombstonePatience, PollUsage: n.usagePoller(life),
		RunID:   func() protocol.RunID { return protocol.RunID(w.rng.Uint64()) },
		Propose: func(inc chunk.Incarnation, p protocol.Proposal) { n.propose(life, inc, p) },
		Lost:    func(inc chunk.Incarnation, err error) { n.lost(life, inc, err) },
		Begun:   func(inc chunk.Incarnation) { n.host.reconcileAfter(1, inc) },
		Yield: func(inc chunk.Incarnation, e chunk.Epoch, heir protocol.NodeID) {
			if n.lives(life) {
				n.ended(inc, e, heir)
			}
		},
	})
	n.host = newHost(n)
	n.scrubber = store.NewScrubber(segstore.ScrubOptions{Period: 2 * time.Second})
	n.housekeep(life)
	n.askClocks(life)
	for _, l := range w.links {
		if l.ends[0] == n || l.ends[1] == n {
			number := l.number
			w.after(w.between(0, 20*millisecond), func() { l.connect(number) })
		}
	}
	for _, l := range w.links {
		for i := range l.ends {
			if l.ends[i] == n && !l.up {
				n.unlinked(l, l.ends[1-i], firstTimeout)
			}
		}
	}
	n.openServer()
	w.meta.enter(n)
}

// burn counts the changes on the disk down to the planned power loss.
func (n *node) burn(_ vfstest.Op, name string) {
	if n.fuse.changes == 0 || n.dead || !strings.Contains(name, n.fuse.file) {
		return
	}
	n.fuse.changes--
	if n.fuse.changes == 0 {
		if strings.Contains(name, "MANIFEST") {
			n.w.reach(markTornSwap)
		}
		n.blow()
	}
}

// blow captures the disk as the power loss leaves it, and hides the rest of the current
// step.
func (n *node) blow() {
	n.dead = true
	n.fuse.left = n.mem.Crash(n.w.opts.policy, n.w.choose)
}

// die ends the life whose power failed.
func (n *node) die() {
	w := n.w
	w.stats.PowerLosses++
	w.log("power", "%s fails", n.id)
	n.mem = n.fuse.left
	n.fuse.left = nil
	for _, g := range n.known {
		g.torn = true
	}
	n.down()
}

// crash ends the process; what it wrote stays.
func (n *node) crash() {
	w := n.w
	w.stats.Crashes++
	w.log("crash", "%s", n.id)
	n.mem = n.mem.Crash(vfstest.Policy{Writes: vfstest.KeepAll, Names: vfstest.KeepAll}, w.choose)
	n.down()
}

// down ends a life and schedules the next.
func (n *node) down() {
	w := n.w
	n.up = false
	n.dead = false
	n.fuse.changes = 0
	n.repl = nil
	n.store = nil
	n.scrubber = nil
	n.ready = nil
	n.server = nil
	for _, l := range w.links {
		if l.ends[0] == n || l.ends[1] == n {
			l.reset()
		}
	}
	for _, s := range w.streams {
		if g := n.known[s.inc]; g != nil {
			g.endRun()
		}
	}
	pause := w.between(10*millisecond, w.opts.downMax)
	if w.calm {
		pause = 10 * millisecond
	}
	life := n.life
	w.after(pause, func() {
		if !n.up && n.life == life && !w.vanished(n.id) {
			n.start()
		}
	})
}

// changed hears of changes that the view shows.
func (n *node) changed(changes []catalog.Change) {
	if r := n.w.meta.termState; r != nil && r.n == n {
		r.changed(changes)
	}
	if n.wishes.Changed(changes) {
		n.carrySoon()
	}
	n.offsetSender.changed(changes)
	n.host.changed(changes)
}

// propose sends a replica's proposal to the metadata.
func (n *node) propose(life int, inc chunk.Incarnation, p protocol.Proposal) {
	if !n.lives(life) {
		return
	}
	n.w.log("propose", "%s s%d %s %s e%d v%d", n.id, n.w.streamOf(inc).index, p.Kind, p.Node, p.Epoch, p.Config)
	n.wishFor(inc, p)
}

// lost handles the end of a replica's run, and checks that a fault explains it.
func (n *node) lost(life int, inc chunk.Incarnation, err error) {
	if !n.lives(life) {
		return
	}
	s := n.w.streamOf(inc)
	n.w.log("lost", "%s s%d", n.id, s.index)
	n.w.checker.observeCommit(n, s) // of the same iteration
	if g := n.known[inc]; g != nil {
		if p := g.run; p != nil {
			if l, _ := p.Leading(); s.ghost.leaders[l.Epoch()] == p {
				g.lastCommit, _ = p.Commit()
			}
		}
		g.endRun()
		g.torn = true // what failed may have been a truncation
	}
	if errors.Is(err, replication.ErrUnavailable) {
		n.w.violate("alarm", "%s stops %s: %v", n.id, s, err)
	} else if n.w.opts.diskEvery == 0 && n.w.faults.corruptible != n {
		n.w.violate("disk", "%s loses a run of %s without a fault: %v", n.id, s, err)
	}
	if c, ok := n.view.Incarnation(inc); ok && c.Leader.Node == n.id {
		n.ended(inc, c.Epoch, "")
	}
}
