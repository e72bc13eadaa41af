package sim

import (
	"errors"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// metaTermState drives a planner.Planner on one leader of the metadata, as package
// coordinator does on a real node. A deposed leader continues until it learns of
// its successor, so two may be at work.
type metaTermState struct {
	m     *metadata
	n     *node
	life  int
	over  bool
	start int64
	plan  *planner.Planner
	busy  bool // commands of a round are on their way
	due   bool // a round is to come

	reconciler planner.Reconciler
}

// begin starts the term of a new metadata leader, possibly before the previous leader has learned of it.
func (m *metadata) begin(n *node) {
	if old := m.termState; old != nil && old.lives() {
		m.w.reach(markTwoCoordinators)
		if old.n == n {
			old.over = true
		}
	}
	r := &metaTermState{m: m, n: n, life: n.life, start: m.w.now, plan: planner.New()}
	m.termState = r
	for _, other := range m.w.nodes {
		if n.gone[other.id] {
			r.plan.SetPresence(n.view, other.id, planner.Gone)
		}
	}
	r.sweep()
	r.departed()
	if m.w.ages == nil { // no replica moves in a run of hours
		r.reconciler = planner.Reconciler{ReplaceAfter: protocol.Tick(m.w.opts.replaceAfter / millisecond), SteadyAfter: steadyAfter}
		r.reconciler.Balancing = planner.Balancing{On: m.w.opts.evens, Delay: steadyAfter, Leaders: true}
		r.reconcile()
	}
}

func (ts *metaTermState) lives() bool {
	return !ts.over && ts.n.lives(ts.life) && ts.m.w.failure == nil
}

func (ts *metaTermState) tick() protocol.Tick {
	return protocol.Tick((ts.m.w.now-ts.start)/millisecond) + 1
}

// sweep has all streams looked at, now and again.
func (ts *metaTermState) sweep() {
	if !ts.lives() {
		return
	}
	ts.touchAll()
	ts.m.w.after(int64(planner.SweepEvery)*millisecond, ts.sweep)
}

func (ts *metaTermState) touchAll() {
	ts.plan.Sweep(ts.n.view)
	ts.soon()
}

// changed hears of changes in this node's view.
func (ts *metaTermState) changed(changes []catalog.Change) {
	if streams := planner.Affected(ts.n.view, changes); len(streams) > 0 {
		ts.plan.Touch(streams...)
		ts.soon()
	}
}

// soon has a round come.
func (ts *metaTermState) soon() {
	if ts.due || !ts.lives() {
		return
	}
	ts.due = true
	ts.m.w.after(ts.m.w.between(100*microsecond, 2*millisecond), ts.round)
}

// round looks once at all that has changed.
func (ts *metaTermState) round() {
	ts.due = false
	if ts.busy || !ts.lives() {
		return // its end brings another
	}
	w := ts.m.w
	steps, _ := ts.plan.Round(ts.n.view, ts.tick())
	for _, f := range steps.Fences {
		for _, q := range f.Requests {
			ts.fence(w.node(f.Node), q)
		}
	}
	for _, i := range steps.Installs {
		for k := range i.Assignments {
			ts.install(w.node(i.Node), &i.Assignments[k])
		}
	}
	for _, h := range steps.Handovers {
		ts.handover(w.node(h.From), h)
	}
	if wake := ts.plan.WakeAt(); wake != 0 {
		w.after(max(ts.start+int64(wake-1)*millisecond-w.now, 0)+millisecond, ts.soon)
	}
	if commands := planner.Commands(&steps); len(commands) > 0 {
		ts.propose(commands)
	}
}

// propose sends the commands of a round, one after the other.
func (ts *metaTermState) propose(commands []planner.Command) {
	ts.busy = len(commands) > 0
	if !ts.busy {
		ts.soon()
		return
	}
	if len(commands[0].Streams) > 1 {
		ts.m.w.reach(markMetaBatch)
	}
	ts.m.call(ts.n, commands[0].Body, ts.lives, func(result catalog.Result) {
		if ts.plan.CommandAnswered(commands[0], result) {
			ts.m.w.reach(markMetaStale)
		}
		ts.propose(commands[1:])
	})
}

// waitTimeout is how long an answer is waited for.
const waitTimeout = 600 * millisecond

// ask carries a question to a node and one answer back, through delays and losses.
// If no answer comes in time, take gets an error. A question does not outlive the
// connection, but may arrive twice. Only the answer to a fence has a report.
func (ts *metaTermState) ask(n *node, question func(answer func(planner.FenceAnswer)), take func(planner.FenceAnswer)) {
	w := ts.m.w
	answered := false
	reply := func(after int64, a planner.FenceAnswer) {
		w.after(after, func() {
			if !answered && ts.lives() {
				answered = true
				take(a)
				ts.soon()
			}
		})
	}
	if !w.reaches(ts.n, n) {
		reply(ts.m.delay(), planner.FenceAnswer{Err: errors.New("no link")})
		return
	}
	reply(waitTimeout, planner.FenceAnswer{Err: errors.New("late")})
	if ts.m.lost() {
		w.reach(markFenceLost)
		return
	}
	life := n.life
	deliver := func() {
		if !n.lives(life) || n != ts.n && !w.reaches(ts.n, n) {
			return
		}
		question(func(a planner.FenceAnswer) {
			if !n.lives(life) {
				return
			}
			if ts.m.lost() {
				w.reach(markFenceLost)
				return
			}
			reply(ts.m.delay(), a)
		})
		if n.dead {
			n.die()
		}
	}
	w.after(ts.m.delay(), deliver)
	if !w.calm && w.chance(w.opts.twicePerMille) {
		w.after(ts.m.delay()+w.between(0, second), deliver)
	}
}

func (ts *metaTermState) fence(n *node, q planner.FenceRequest) {
	s := ts.m.w.streamOf(q.Stream.Incarnation)
	ts.ask(n, func(answer func(planner.FenceAnswer)) {
		if err := n.host.startFenced(q.Stream); err != nil {
			answer(planner.FenceAnswer{Err: err})
			return
		}
		if n.dead {
			return
		}
		n.repl.BeginFence(n.host.local.Fence(q), func(f replication.FenceResult) {
			if f.Err == nil {
				ts.m.w.log("report", "%s s%d e%d tail %v commit %d start %d non-voting %v", n.id, s.index, f.Report.Epoch, f.Report.Tail, f.Report.Commit, f.Report.LogStart, f.Report.NonVoting)
				ts.m.w.checker.checkReport(n, s, &f.Report)
			}
			answer(planner.FenceAnswer{Report: f.Report, Err: f.Err})
		})
	}, func(a planner.FenceAnswer) { ts.plan.FenceAnswered(n.id, q, a, ts.tick()) })
}

func (ts *metaTermState) install(n *node, i *planner.Installation) {
	s := ts.m.w.streamOf(i.Stream)
	ts.ask(n, func(answer func(planner.FenceAnswer)) {
		local := &n.host.local
		inheritance := i.Inheritance
		for _, pending := range inheritance.Pending {
			if len(pending) > 0 {
				ts.m.w.reach(markInherited)
			}
		}
		n.repl.BeginAssign(i.Assignment, &inheritance, func(err error) { answer(planner.FenceAnswer{Err: local.InstallOutcome(i, err)}) })
	}, func(a planner.FenceAnswer) {
		if _, ok := ts.n.view.Incarnation(s.inc); ok && errors.Is(a.Err, planner.ErrVoid) {
			ts.m.w.log("over", "s%d e%d: %s says %v", s.index, i.Epoch, n.id, a.Err)
		}
		ts.plan.InstallAnswered(ts.n.view, i.Assignment, a.Err, ts.tick())
	})
}

func (n *node) leadsEpoch(i chunk.Incarnation, e chunk.Epoch) bool {
	replica, ok := n.repl.Replica(i)
	return ok && replica.ElectionState().Leads == e
}

func (ts *metaTermState) handover(n *node, h planner.Handover) {
	ts.ask(n, func(answer func(planner.FenceAnswer)) {
		if !n.leadsEpoch(h.Stream, h.Epoch) {
			answer(planner.FenceAnswer{Err: replication.ErrNotLeader})
			return
		}
		n.repl.BeginHandover(h.Stream, h.To, func(err error) { answer(planner.FenceAnswer{Err: err}) })
	}, func(a planner.FenceAnswer) {
		if ts.plan.HandoverAnswered(ts.n.view, h, a.Err, ts.tick()) {
			ts.m.w.reach(markHandover)
		}
	})
}

// departed ends memberships of nodes that hold nothing any more, beside the
// coordinator.
func (ts *metaTermState) departed() {
	if !ts.lives() {
		return
	}
	again := func() { ts.m.w.after(ts.m.w.between(100*millisecond, second), ts.departed) }
	nodes := catalog.Departed(ts.n.view)
	switch {
	case len(nodes) == 0:
		again()
	case nodes[0] == ts.n.id:
		if ts.m.w.raft.leads(ts.n) { // the next leader removes it
			ts.m.w.raft.depose("it is to go")
		}
		again()
	default:
		ts.m.call(ts.n, &catalog.RemoveNode{ID: nodes[0]}, ts.lives, func(catalog.Result) { again() })
	}
}

// see notes whether a node is there, as far as another one can tell. It is a hint.
func (n *node) see(node protocol.NodeID, p planner.Presence) {
	if node == n.id || n.gone[node] == (p == planner.Gone) {
		return
	}
	n.gone[node] = p == planner.Gone
	n.w.log("sees", "%s: %s is %s", n.id, node, p)
	if r := n.w.meta.termState; r != nil && r.n == n && r.lives() {
		if p == planner.Gone && n.w.reaches(n, n.w.node(node)) {
			n.w.reach(markSeenWrongly)
		}
		r.plan.SetPresence(n.view, node, p)
		r.soon()
	}
}

// seesUp is what a node takes for running.
func (n *node) seesUp(node protocol.NodeID) bool { return !n.gone[node] }

// reached reports whether a peer is usable right now. In contrast, seesUp allows a grace period for a
// link that has just broken or is not up yet.
func (n *node) reached(node protocol.NodeID) bool {
	return node == n.id || n.seesUp(node) && n.linked[node]
}

const (
	goneTimeout  = 300 * millisecond // cluster's
	firstTimeout = 2 * second
)

// unlinked has a node see, after a while, that another one is gone.
func (n *node) unlinked(l *link, peer *node, timeout int64) {
	life := n.life
	number := l.number
	n.w.after(timeout+n.w.between(0, 200*millisecond), func() {
		if n.lives(life) && !l.up && l.number == number {
			n.see(peer.id, planner.Gone)
		}
	})
}
