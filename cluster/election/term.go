package election

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/metaraft"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// batchTimeout bounds one call of Fence or Install, the election's requests to a node's
	// replicas, which may open and sync many logs.
	batchTimeout = 10 * time.Second
	// handoverTimeout bounds how long a handover may block a stream's publishers.
	handoverTimeout = 5 * time.Second
	// warnAfter is how long a stream may lack a leader before that is logged.
	warnAfter = 3 * time.Second
)

// term is the state of one Run. Only the loop's goroutine uses the planner and the maps.
type term struct {
	c     *Coordinator
	ctx   context.Context
	start time.Time
	calls sync.WaitGroup // to replicas and nodes

	plan       *planner.Planner
	reconciler planner.Reconciler
	leaderless map[chunk.Incarnation]*outage
	moves      map[chunk.Incarnation]*move
}

// outage is the time in which a stream can't get a leader.
type outage struct {
	since  time.Time
	logged string // the last reason in the log
}

// now is the planner's clock. It is never 0.
func (t *term) now() protocol.Tick { return protocol.Tick(time.Since(t.start).Milliseconds()) + 1 }

// timer fires when the planner wants its next round.
func (t *term) timer() <-chan time.Time {
	at := t.plan.WakeAt()
	now := t.now()
	if at == 0 {
		return nil
	}
	return time.After(time.Duration(max(at, now)-now) * time.Millisecond)
}

// round gives the planner all new events, and carries out its steps.
func (t *term) round() {
	events := t.c.takeEvents()
	view := t.c.raft.View() // read second, so that it is not older than the events
	for _, e := range events {
		e(t.plan, view)
	}
	t.plan.SetSizes(t.c.Sizes())
	steps, streams := t.plan.Round(view, t.now())
	for _, f := range steps.Fences {
		t.calls.Go(func() { t.fence(f) })
	}
	for _, i := range steps.Installs {
		t.calls.Go(func() { t.install(i) })
	}
	t.startHandovers(steps.Handovers)
	for _, s := range steps.Stuck {
		t.reportStuck(s)
	}
	for _, i := range streams {
		t.timeMove(view, i, &steps)
		t.reportLeader(view, i)
	}
	for _, command := range planner.Commands(&steps) {
		// An error means that the term is over or that the metadata has failed.
		if result, err := t.c.raft.Propose(t.ctx, command.Body); err == nil && t.plan.CommandAnswered(command, result) {
			t.c.wake.Notify()
		}
	}
}

// balance is the event that spreads leaders.
func (t *term) balance(p *planner.Planner, view *catalog.State) {
	if moves := p.Balance(view, t.c.LowDisks(), protocol.Tick(t.c.BalanceDelay.Milliseconds()), t.now()); len(moves) > 0 {
		t.c.log.Info("balancing leaders", "streams", len(moves))
		t.startHandovers(moves)
	}
}

func (t *term) startHandovers(list []planner.Handover) {
	for _, h := range list { // not batched: a slow one must not block the other streams
		t.moves[h.Stream] = &move{from: h.From, epoch: h.Epoch + 1, times: []time.Time{time.Now()}}
		t.calls.Go(func() { t.handOver(h) })
	}
}

// reportStuck tells waiters that a stream can't get a leader. If that lasts, it logs each reason
// once.
func (t *term) reportStuck(stuck planner.Stuck) {
	s := stuck.Stream
	if o := t.leaderless[s.Incarnation]; o == nil {
		t.leaderless[s.Incarnation] = &outage{since: time.Now()}
	} else if o.logged != stuck.Reason && time.Since(o.since) >= warnAfter {
		o.logged = stuck.Reason
		t.c.log.Warn("stream has no leader", "stream", s.Name, "vhost", s.VHost, "epoch", s.Epoch, "reason", stuck.Reason)
	}
	err := fmt.Errorf("%w: stream %q: %s", metaraft.ErrNoLeader, s.Name, stuck.Reason)
	t.c.release(s.Incarnation, err, func(w *waiter) bool { return w.orStuck })
}

// reportLeader releases a stream's waiters if it has a leader or was deleted.
func (t *term) reportLeader(view *catalog.State, i chunk.Incarnation) {
	var err error
	switch s, ok := view.Incarnation(i); {
	case !ok:
		err = fmt.Errorf("%w: incarnation %s", catalog.ErrStreamMissing, i)
	case !t.plan.Leads(s):
		return
	case t.leaderless[i] != nil && t.leaderless[i].logged != "":
		t.c.log.Info("stream has a leader again", "stream", s.Name, "vhost", s.VHost, "leader", s.Leader.Node, "epoch", s.Epoch)
	}
	delete(t.leaderless, i)
	t.c.release(i, err, nil)
}

func (t *term) fence(f planner.NodeFences) {
	ctx, cancel := context.WithTimeout(t.ctx, batchTimeout)
	defer cancel()
	answers, err := t.c.fencer.Fence(ctx, f.Node, f.Requests)
	if err == nil && len(answers) != len(f.Requests) {
		err = fmt.Errorf("%d answers to %d fences", len(answers), len(f.Requests))
	}
	if err != nil {
		answers = slices.Repeat([]planner.FenceAnswer{{Err: err}}, len(f.Requests))
	}
	t.c.post(func(p *planner.Planner, _ *catalog.State) {
		for i, q := range f.Requests {
			p.FenceAnswered(f.Node, q, answers[i], t.now())
		}
	})
}

func (t *term) install(n planner.NodeInstalls) {
	ctx, cancel := context.WithTimeout(t.ctx, batchTimeout)
	defer cancel()
	answers, err := t.c.fencer.Install(ctx, n.Node, n.Assignments)
	if err == nil && len(answers) != len(n.Assignments) {
		err = fmt.Errorf("%d answers to %d installations", len(answers), len(n.Assignments))
	}
	if err != nil {
		answers = slices.Repeat([]error{err}, len(n.Assignments))
	}
	t.c.post(func(p *planner.Planner, view *catalog.State) {
		for i, a := range n.Assignments {
			p.InstallAnswered(view, a.Assignment, answers[i], t.now())
		}
	})
}

func (t *term) handOver(h planner.Handover) {
	ctx, cancel := context.WithTimeout(t.ctx, handoverTimeout)
	defer cancel()
	err := t.c.fencer.HandOver(ctx, h)
	t.c.post(func(p *planner.Planner, view *catalog.State) {
		if !p.HandoverAnswered(view, h, err, t.now()) {
			delete(t.moves, h.Stream)
		} else if m := t.moves[h.Stream]; m != nil {
			m.finish(stageHandover)
		}
	})
}
