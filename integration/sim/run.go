package sim

import (
	"fmt"
	"math/rand/v2"
	"runtime/debug"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// Result is the outcome of a run.
type Result struct {
	Seed   uint64
	Err    error  // the violation
	Hash   uint64 // of the trace
	Counts Counts
	// Coverage counts the marks that the run reached.
	Coverage Coverage
	Trace    [][]byte // if it was asked for
}

// Run runs a seed.
func Run(seed uint64, stretch int64, trace bool) Result {
	w := newWorld(seed, stretch)
	w.trace.keep = trace
	w.live()
	return Result{seed, w.failure, w.trace.hash, w.stats, w.coverage, w.trace.lines}
}

func newWorld(seed uint64, stretch int64) *World {
	w := &World{seed: seed, stretch: stretch, rng: rand.New(rand.NewPCG(seed, 0x5eed))}
	w.load = workload{w: w}
	w.operators = operators{w: w}
	w.checker = checker{w: w}
	w.faults = faults{w: w, wiped: -100 * second}
	return w
}

// live is the run; a panic in it is a violation like others.
func (w *World) live() {
	defer func() {
		if what := recover(); what != nil {
			w.violate("panic", "%v\n%s", what, debug.Stack())
		}
	}()
	w.draw()
	if w.seed >= tablesFrom {
		w.drawTables()
	} else {
		w.drawSubjects()
	}
	w.build()
	w.load.startClients()
	w.faults.plan()
	w.run(w.opts.length, nil)
	w.settle()
}

// drawSubjects adds what only some seeds have.
func (w *World) drawSubjects() {
	if w.seed%agesEvery == 3 { // not drawn: the other seeds stay what they are
		w.drawAges()
	}
	if w.ages == nil && w.seed%copiesEvery == 2 {
		w.drawCopies()
	}
	if w.seed%bookmarksEvery == 4 {
		w.drawBookmarks()
	}
	if w.seed%extendedEvery == 1 && w.sharesLog() && w.ages == nil && !w.opts.bookmarks {
		w.drawExtended()
	}
	if w.seed%limitsEvery == 7 && w.ages == nil && !w.opts.extended && !w.opts.bookmarks {
		w.drawLimits()
	}
	if w.seed%kafkaEvery == 0 && w.ages == nil && !w.opts.bookmarks {
		w.drawKafka()
	}
}

// build makes nodes, links and streams.
func (w *World) build() {
	o := &w.opts
	w.log("world", "seed %d: %d nodes, %d streams of %d replicas, %d publishers, %d consumers", w.seed, o.nodes, o.streams, o.replicas, o.publishers, o.consumers)
	w.meta = &metadata{w: w}
	w.raft = newRaft(w)
	w.found(&catalog.RaiseVersion{To: catalog.Version})
	w.found(&catalog.CreateVHost{Name: "/"})
	for i := range o.nodes {
		n := &node{w: w, index: i, id: nodeID(i), mem: vfstest.NewMem(), known: map[chunk.Incarnation]*replicaGhost{}, given: map[chunk.Incarnation]*replicaGhost{}, skew: w.drawSkew()}
		if w.ages != nil {
			n.skew = w.ages.founded()
		}
		n.meta = metaDisk{name: string(n.id), fresh: true}
		w.nodes = append(w.nodes, n)
		w.found(&catalog.PutNode{ID: n.id, Disk: n.meta.name, Rack: n.rack()})
		for _, other := range w.nodes[:i] {
			w.links = append(w.links, &link{w: w, ends: [2]*node{other, n}, commitSent: map[chunk.Incarnation]chunk.LSN{}})
		}
	}
	placer := planner.NewPlacer(w.raft.truth, func(protocol.NodeID) bool { return true })
	body := &catalog.CreateStreams{}
	for i := range o.streams {
		x, _ := w.operators.place(placer, w.operators.drawStream(fmt.Sprint("stream-", i)), nodeID(w.rng.IntN(o.nodes)))
		body.Streams = append(body.Streams, x)
	}
	w.found(body)
	for _, n := range w.nodes {
		n.start()
	}
	w.raft.tick()
}

// found commits a command before any node starts.
func (w *World) found(body catalog.Body) { w.raft.commit(w.meta.encode(body)) }

// living are the streams that are made and not deleted.
func (w *World) living() []*stream {
	return slices.DeleteFunc(slices.Clone(w.streams), func(s *stream) bool { return s.deleted || !s.made })
}

const (
	// calmMost bounds how long it may take after the last fault until everything
	// is as it should be (L1): many times what an election and a catch-up take.
	calmMost = 60 * second
	calmLook = 50 * millisecond
)

// settle ends the faults, and waits until all is well.
func (w *World) settle() {
	if w.failure != nil {
		return
	}
	w.opts.pace = 1
	w.log("calm", "")
	w.calm = true
	for _, l := range w.links {
		l.cut = [2]bool{}
	}
	for _, n := range w.nodes {
		n.fuse.changes = 0
		if n.up {
			n.heal()
		}
	}
	w.wakeUp()
	end := w.now + calmMost
	why := ""
	for w.failure == nil && w.now < end {
		w.run(w.now+calmLook, nil)
		why = w.checker.unsettled()
		if why == "" && w.isQuiet() {
			if w.ages != nil {
				w.ages.grow()
			}
			w.checker.finish()
			return
		}
		if why == "" {
			why = "leaders still change though all is well"
		}
		w.wakeUp()
	}
	w.violate("L1", "after %d s of calm: %s", calmMost/second, why)
}

// quiet is how long nothing may change once all is as it should be.
const quiet = 300 * millisecond

// isQuiet reports whether another sweep of the coordinator changes nothing (L3).
func (w *World) isQuiet() bool {
	elections := w.stats.Elections
	grants := w.stats.Grants
	w.wakeUp()
	w.run(w.now+quiet, nil)
	return w.failure != nil || w.stats.Elections == elections && w.stats.Grants == grants && w.checker.unsettled() == ""
}

// wakeUp has the coordinator sweep.
func (w *World) wakeUp() {
	if r := w.meta.termState; r != nil && r.lives() {
		r.touchAll()
	}
}
