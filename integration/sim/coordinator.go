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

// begin starts the reign of a new leader, maybe before the last one has heard.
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

func (r *metaTermState) lives() bool { return !r.over && r.n.lives(r.life) && r.m.w.failure == nil }

func (r *metaTermState) tick() protocol.Tick {
	return protocol.Tick((r.m.w.now-r.start)/millisecond) + 1
}

// sweep has all streams looked at, now and again.
func (r *metaTermState) sweep() {
	if !r.lives() {
		return
	}
	r.touchAll()
	r.m.w.after(int64(planner.SweepEvery)*millisecond, r.sweep)
}

func (r *metaTermState) touchAll() {
	r.plan.Sweep(r.n.view)
	r.soon()
}

// changed hears of changes in this node's view.
func (r *metaTermState) changed(changes []catalog.Change) {
	if streams := planner.Affected(r.n.view, changes); len(streams) > 0 {
		r.plan.Touch(streams...)
		r.soon()
	}
}

// soon has a round come.
func (r *metaTermState) soon() {
	if r.due || !r.lives() {
		return
	}
	r.due = true
	r.m.w.after(r.m.w.between(100*microsecond, 2*millisecond), r.round)
}

// round looks once at all that has changed.
func (r *metaTermState) round() {
	r.due = false
	if r.busy || !r.lives() {
		return // its end brings another
	}
	w := r.m.w
	steps, _ := r.plan.Round(r.n.view, r.tick())
	for _, f := range steps.Fences {
		for _, q := range f.Requests {
			r.fence(w.node(f.Node), q)
		}
	}
	for _, i := range steps.Installs {
		for k := range i.Assignments {
			r.install(w.node(i.Node), &i.Assignments[k])
		}
	}
	for _, h := range steps.Handovers {
		r.handover(w.node(h.From), h)
	}
	if wake := r.plan.WakeAt(); wake != 0 {
		w.after(max(r.start+int64(wake-1)*millisecond-w.now, 0)+millisecond, r.soon)
	}
	if commands := planner.Commands(&steps); len(commands) > 0 {
		r.propose(commands)
	}
}

// propose sends the commands of a round, one after the other.
func (r *metaTermState) propose(commands []planner.Command) {
	if r.busy = len(commands) > 0; !r.busy {
		r.soon()
		return
	}
	if len(commands[0].Streams) > 1 {
		r.m.w.reach(markMetaBatch)
	}
	r.m.call(r.n, commands[0].Body, r.lives, func(result catalog.Result) {
		if r.plan.CommandAnswered(commands[0], result) {
			r.m.w.reach(markMetaStale)
		}
		r.propose(commands[1:])
	})
}

// waitTimeout is how long an answer is waited for.
const waitTimeout = 600 * millisecond

// ask carries a question to a node and one answer back, through delays and losses.
// If no answer comes in time, take gets an error. A question does not outlive the
// connection, but may arrive twice. Only the answer to a fence has a report.
func (r *metaTermState) ask(n *node, question func(answer func(planner.FenceAnswer)), take func(planner.FenceAnswer)) {
	w := r.m.w
	answered := false
	reply := func(after int64, a planner.FenceAnswer) {
		w.after(after, func() {
			if !answered && r.lives() {
				answered = true
				take(a)
				r.soon()
			}
		})
	}
	if !w.reaches(r.n, n) {
		reply(r.m.delay(), planner.FenceAnswer{Err: errors.New("no link")})
		return
	}
	reply(waitTimeout, planner.FenceAnswer{Err: errors.New("late")})
	if r.m.lost() {
		w.reach(markFenceLost)
		return
	}
	life := n.life
	deliver := func() {
		if !n.lives(life) || n != r.n && !w.reaches(r.n, n) {
			return
		}
		question(func(a planner.FenceAnswer) {
			if !n.lives(life) {
				return
			}
			if r.m.lost() {
				w.reach(markFenceLost)
				return
			}
			reply(r.m.delay(), a)
		})
		if n.dead {
			n.die()
		}
	}
	w.after(r.m.delay(), deliver)
	if !w.calm && w.chance(w.opts.twicePerMille) {
		w.after(r.m.delay()+w.between(0, second), deliver)
	}
}

func (r *metaTermState) fence(n *node, q planner.FenceRequest) {
	s := r.m.w.streamOf(q.Stream.Incarnation)
	r.ask(n, func(answer func(planner.FenceAnswer)) {
		if err := n.host.startFenced(q.Stream); err != nil {
			answer(planner.FenceAnswer{Err: err})
			return
		}
		if n.dead {
			return
		}
		n.repl.BeginFence(n.host.local.Fence(q), func(f replication.FenceResult) {
			if f.Err == nil {
				r.m.w.log("report", "%s s%d e%d tail %v commit %d start %d aside %v", n.id, s.index, f.Report.Epoch, f.Report.Tail, f.Report.Commit, f.Report.LogStart, f.Report.NonVoting)
				r.m.w.checker.checkReport(n, s, &f.Report)
			}
			answer(planner.FenceAnswer{Report: f.Report, Err: f.Err})
		})
	}, func(a planner.FenceAnswer) { r.plan.FenceAnswered(n.id, q, a, r.tick()) })
}

func (r *metaTermState) install(n *node, i *planner.Installation) {
	s := r.m.w.streamOf(i.Stream)
	r.ask(n, func(answer func(planner.FenceAnswer)) {
		local, inheritance := &n.host.local, i.Inheritance
		for _, pending := range inheritance.Pending {
			if len(pending) > 0 {
				r.m.w.reach(markInherited)
			}
		}
		n.repl.BeginAssign(i.Assignment, &inheritance, func(err error) { answer(planner.FenceAnswer{Err: local.InstallOutcome(i, err)}) })
	}, func(a planner.FenceAnswer) {
		if _, ok := r.n.view.Incarnation(s.inc); ok && errors.Is(a.Err, planner.ErrVoid) {
			r.m.w.log("over", "s%d e%d: %s says %v", s.index, i.Epoch, n.id, a.Err)
		}
		r.plan.InstallAnswered(r.n.view, i.Assignment, a.Err, r.tick())
	})
}

func (n *node) leadsEpoch(i chunk.Incarnation, e chunk.Epoch) bool {
	replica, ok := n.repl.Replica(i)
	return ok && replica.ElectionState().Leads == e
}

func (r *metaTermState) handover(n *node, h planner.Handover) {
	r.ask(n, func(answer func(planner.FenceAnswer)) {
		if !n.leadsEpoch(h.Stream, h.Epoch) {
			answer(planner.FenceAnswer{Err: replication.ErrNotLeader})
			return
		}
		n.repl.BeginHandover(h.Stream, h.To, func(err error) { answer(planner.FenceAnswer{Err: err}) })
	}, func(a planner.FenceAnswer) {
		if r.plan.HandoverAnswered(r.n.view, h, a.Err, r.tick()) {
			r.m.w.reach(markHandover)
		}
	})
}

// departed ends memberships of nodes that hold nothing any more, beside the
// coordinator.
func (r *metaTermState) departed() {
	if !r.lives() {
		return
	}
	again := func() { r.m.w.after(r.m.w.between(100*millisecond, second), r.departed) }
	nodes := catalog.Departed(r.n.view)
	switch {
	case len(nodes) == 0:
		again()
	case nodes[0] == r.n.id:
		if r.m.w.raft.leads(r.n) { // the next leader removes it
			r.m.w.raft.depose("it is to go")
		}
		again()
	default:
		r.m.call(r.n, &catalog.RemoveNode{ID: nodes[0]}, r.lives, func(catalog.Result) { again() })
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

// reached is what a node can count on now; seesUp has patience with a node whose
// link has only just broken or has yet to come.
func (n *node) reached(node protocol.NodeID) bool {
	return node == n.id || n.seesUp(node) && n.linked[node]
}

const (
	goneTimeout  = 300 * millisecond // cluster's
	firstTimeout = 2 * second
)

// unlinked has a node see, after a while, that another one is gone.
func (n *node) unlinked(l *link, peer *node, timeout int64) {
	life, number := n.life, l.number
	n.w.after(timeout+n.w.between(0, 200*millisecond), func() {
		if n.lives(life) && !l.up && l.number == number {
			n.see(peer.id, planner.Gone)
		}
	})
}
