package sim

import (
	"fmt"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/planner"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// operators create, move and delete streams, and drain and replace nodes.
type operators struct {
	w     *World
	asked []*asked
	disks int // replacement disks handed out so far
	// replacing means that the vanished machine is being removed, and that a new one will come.
	replacing bool
}

// An operator asks any node. As in package cluster, the node checks the request against its
// view and proposes a command.

// operate has an operator's command carried out through a node that is there.
func (op *operators) operate(body func(n *node) catalog.Body) {
	n := op.w.anyNode()
	if !n.up || n.dead || !n.entered {
		return
	}
	if b := body(n); b != nil {
		op.propose(n, b)
	}
}

func (op *operators) propose(n *node, body catalog.Body) {
	x := &asked{n: n, life: n.life}
	op.asked = append(op.asked, x)
	op.w.meta.call(n, body, always, func(catalog.Result) { x.answered = true })
}

// asked is what an operator has asked of a node in one of its lives.
type asked struct {
	n        *node
	life     int
	answered bool
}

// moveOne moves a replica to another node, adds one, or has one go.
func (op *operators) moveOne() {
	w := op.w
	s := w.anyStream()
	op.operate(func(n *node) catalog.Body {
		c, ok := n.view.Incarnation(s.inc)
		if !ok {
			return nil
		}
		to := w.anyNode().id
		from := c.Replicas[w.rng.IntN(len(c.Replicas))].Node
		w.stats.Moves++
		switch w.rng.IntN(4) {
		case 0:
			if n.view.CanAdd(c, to, n.seesUp) == nil {
				w.log("add", "s%d on %s", s.index, to)
				op.mayGiveUp(s, to)
				return &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: s.inc, Node: to}}}
			}
		case 1:
			if n.view.CanRemove(c, from, n.seesUp) == nil && op.maySpare(min(s.want, staying(c))) {
				w.log("retire", "s%d on %s", s.index, from)
				return &catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: s.inc, Node: from}}}
			}
		default:
			if n.view.CanMove(c, from, to, n.seesUp) == nil {
				w.log("move", "s%d %s→%s", s.index, from, to)
				op.mayGiveUp(s, to)
				return &catalog.AddReplicas{Replicas: []catalog.Added{{Stream: s.inc, Node: to, Instead: from}}}
			}
		}
		return nil
	})
}

// mayGiveUp sometimes removes a new replica again, at about the time when it begins to count.
func (op *operators) mayGiveUp(s *stream, added protocol.NodeID) {
	w := op.w
	if !w.chance(300) {
		return
	}
	w.after(w.between(millisecond, 300*millisecond), func() {
		op.operate(func(n *node) catalog.Body {
			c, ok := n.view.Incarnation(s.inc)
			if !ok || w.calm || n.view.CanRemove(c, added, n.seesUp) != nil || !op.maySpare(min(s.want, staying(c))) {
				return nil
			}
			w.log("give up", "s%d on %s", s.index, added)
			w.reach(markGivenUp)
			return &catalog.RetireReplicas{Replicas: []catalog.Retired{{Stream: s.inc, Node: added}}}
		})
	})
}

// maySpare requires that a majority remains even if one replica is lost to bit rot or with
// its machine.
func (op *operators) maySpare(replicas int) bool {
	return op.w.opts.vanishEvery == 0 && (replicas > 3 || replicas == 3 && op.w.opts.rotEvery == 0)
}

func (op *operators) handOverOne() {
	s := op.w.anyStream()
	to := op.w.anyNode().id
	op.operate(func(*node) catalog.Body {
		op.w.log("transfer", "s%d to %s", s.index, to)
		return &catalog.TransferLeaders{Transfers: []catalog.Transfer{{Stream: s.inc, To: to}}}
	})
}

// drainOne drains a node, and lets it work again some time later.
func (op *operators) drainOne() {
	id := op.w.anyNode().id
	op.operate(func(n *node) catalog.Body {
		m, ok := n.view.Node(id)
		if !ok || m.Leaving {
			return nil
		}
		op.w.log("drain", "%s %v", id, !m.Draining)
		return &catalog.MarkNode{ID: id, Draining: !m.Draining}
	})
}

// firstMoves returns the moves that leave no node with more than catalog.LearnersMax learners.
func firstMoves(view *catalog.State, moves []catalog.Move) []catalog.Move {
	added := map[protocol.NodeID]int{}
	return slices.DeleteFunc(moves, func(m catalog.Move) bool {
		added[m.To]++
		return view.Load(m.To).Learners+added[m.To] > catalog.LearnersMax
	})
}

// balanceOne evens out leaders and replicas over the nodes.
func (op *operators) balanceOne() {
	op.operate(func(n *node) catalog.Body {
		if op.w.opts.evens && n.view.Balancing().Order == 0 {
			return &catalog.OrderBalance{}
		}
		moves := firstMoves(n.view, planner.BalanceReplicas(n.view, planner.Eligibilities(n.view, n.seesUp, nil), nil))
		if len(moves) > 0 {
			op.w.reach(markBalanced)
			return catalog.MoveReplicas(moves)
		}
		if transfers := planner.BalanceLeaders(n.view, n.seesUp); len(transfers) > 0 {
			op.w.reach(markBalanced)
			return &catalog.TransferLeaders{Transfers: transfers}
		}
		return nil
	})
}

// leaveOne takes a node out of the cluster for good. It comes again as another
// one of the same name, with an empty disk.
func (op *operators) leaveOne() {
	w := op.w
	leader := w.raft.leader
	if len(w.nodes) < 4 || leader == nil || !w.raft.leads(leader) || w.faults.corruptible != nil {
		return
	}
	view := leader.view
	out := 0
	for m := range view.Nodes() {
		if m.Leaving {
			return // one after the other
		}
		out++
	}
	id := w.anyNode().id
	up := func(n protocol.NodeID) bool { return n == leader.id || leader.seesUp(n) }
	if _, member := view.Node(id); !member || out < len(w.nodes) ||
		catalog.MajorityWithout(voters(view), id, up) != nil || len(view.LostWithout(id, up)) > 0 {
		return
	}
	w.log("leave", "%s", id)
	w.meta.call(leader, &catalog.MarkNode{ID: id, Draining: true, Leaving: true}, always, func(catalog.Result) {})
}

// removed takes down a node that is no member any more, with its disk.
func (op *operators) removed(n *node) {
	op.w.log("removed", "%s", n.id)
	for _, s := range op.w.streams {
		if g := n.known[s.inc]; g != nil {
			n.given[s.inc] = g
		}
	}
	op.empty(n)
	if op.w.vanished(n.id) {
		op.w.faults.vanished = nil
		op.replacing = false
		n.start()
	}
}

// empty gives a node a new disk, and with it another life.
func (op *operators) empty(n *node) {
	n.mem = vfstest.NewMem()
	op.disks++
	n.meta = metaDisk{name: fmt.Sprint("disk-", op.disks), emptied: true, fresh: true}
	clear(n.known)
	if n.up {
		n.down()
	}
}

// recreateOne deletes a stream and makes another one of the same name.
func (op *operators) recreateOne() {
	w := op.w
	s := w.anyStream()
	if len(w.living()) < w.opts.streams || len(w.streams) > 12 {
		return // one after the other
	}
	op.operate(func(n *node) catalog.Body {
		c, ok := n.view.Stream("/", s.name)
		if !ok || c.Incarnation != s.inc {
			return nil
		}
		w.log("delete", "s%d", s.index)
		return &catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: s.name, Incarnation: s.inc}}}
	})
}

// drawStream draws a stream that is to be made.
func (op *operators) drawStream(name string) *stream {
	w := op.w
	s := &stream{
		index: len(w.streams), name: name, inc: chunk.Incarnation(w.rng.Uint64() | 1), settings: w.opts.settings,
		ghost: newGhost(w.opts.settings.Log.Caps),
	}
	w.streams = append(w.streams, s)
	return s
}

// make creates a stream where the leader places it, and retries until it exists.
func (op *operators) make(s *stream) {
	w := op.w
	again := func() { w.after(w.between(10*millisecond, 100*millisecond), func() { op.make(s) }) }
	n := w.raft.leader
	if s.made || w.failure != nil {
		return
	}
	if n == nil || !w.raft.leads(n) || !n.entered {
		again()
		return
	}
	placer := planner.NewPlacer(n.view, n.seesUp)
	body, ok := op.place(placer, s, n.id)
	if !ok {
		again()
		return
	}
	life := n.life
	w.log("create", "s%d on %v, preferred %s", s.index, body.Replicas, body.Preferred)
	heard := false
	w.after(second, func() { // whoever asked asks again, with the same incarnation
		if !heard && !n.lives(life) {
			heard = true
			again()
		}
	})
	w.meta.call(n, &catalog.CreateStreams{Streams: []catalog.NewStream{body}}, always, func(r catalog.Result) {
		if !heard {
			heard = true
			if r.Err() != nil {
				again()
			}
		}
	})
}

// place chooses the nodes of a new stream.
func (op *operators) place(placer *planner.Placer, s *stream, local protocol.NodeID) (catalog.NewStream, bool) {
	arguments := catalog.Arguments{InitialClusterSize: catalog.Number{Value: int64(op.w.opts.replicas), Given: true}}
	p, err := placer.Place(planner.Wanted{Arguments: arguments, Local: local, Salt: uint64(s.inc)})
	return catalog.NewStream{
		VHost: "/", Name: s.name, Arguments: arguments, Incarnation: s.inc, Replicas: p.Replicas, Preferred: p.Leader,
	}, err == nil
}

// tally updates the World's record of streams and nodes from the catalog.
func (op *operators) tally(body catalog.Body, result catalog.Result, before, after *catalog.State) {
	w := op.w
	w.checker.checkRemovals(before, after)
	done := func(i int) bool { return result.Outcomes[i].Refusal == nil }
	switch c := body.(type) {
	case *catalog.CreateStreams:
		for i, x := range c.Streams {
			if done(i) {
				op.made(w.streamOf(x.Incarnation), w.opts.replicas)
			}
		}
	case *catalog.DeleteStreams:
		for i, x := range c.Streams {
			if done(i) {
				w.streamOf(x.Incarnation).deleted = true
				op.make(op.drawStream(x.Name))
			}
		}
	case *catalog.AddReplicas:
		for i, x := range c.Replicas {
			is, _ := after.Incarnation(x.Stream)
			if s := w.streamOf(x.Stream); done(i) && x.Automatic {
				w.markReconciled(x, before)
			} else if done(i) && x.Instead == "" {
				s.want = max(s.want, staying(is))
			}
		}
	case *catalog.RetireReplicas:
		for i, x := range c.Replicas {
			was, _ := before.Incarnation(x.Stream)
			m, _ := before.Node(x.Node)
			if r, ok := replicaOf(was, x.Node); done(i) && ok && !r.Leaving && !x.Automatic && !m.Leaving {
				s := w.streamOf(x.Stream)
				s.want = min(s.want, staying(was)-1)
			}
		}
	case *catalog.WantCopies:
		for i, x := range c.Streams {
			if done(i) {
				w.reach(markRecounted)
				w.streamOf(x.Stream).want = x.Wanted
			}
		}
	case *catalog.RemoveNode:
		if n := w.node(c.ID); done(0) {
			w.after(w.between(0, 500*millisecond), func() { op.removed(n) })
		}
	case *catalog.PutNode:
		if n := w.node(c.ID); done(0) && n.meta.name == c.Disk && n.meta.emptied {
			n.meta.emptied = false
			w.faults.wiped = w.now
			if _, was := before.Node(c.ID); was {
				w.reach(markDiskReplaced)
			} else {
				w.reach(markNodeJoined)
			}
		}
	}
}

func replicaOf(s *catalog.Stream, id protocol.NodeID) (catalog.Replica, bool) {
	if s == nil {
		return catalog.Replica{}, false
	}
	return s.Replica(id)
}

// made has clients of a stream's name use the new one.
func (op *operators) made(s *stream, replicas int) {
	if s.made {
		return
	}
	s.made = true
	s.want = replicas
	for _, old := range op.w.streams {
		if old != s && old.name == s.name {
			op.w.reach(markRecreated)
			for _, c := range op.w.load.clients {
				c.moves(old, s)
			}
		}
	}
}

// markCommand notes what happened in the catalog.
func (op *operators) markCommand(body catalog.Body, result catalog.Result) {
	w := op.w
	done := 0
	for _, o := range result.Outcomes {
		if o.Refusal == nil {
			done++
		}
	}
	if done == 0 {
		return
	}
	switch c := body.(type) {
	case *catalog.GrantEpochs:
		w.stats.Grants += done
	case *catalog.ChangeVoters:
		w.coverage[markVoterChange] += done
	case *catalog.TransferLeaders:
		w.coverage[markTransfer] += done
	case *catalog.AddReplicas:
		for _, x := range c.Replicas {
			if x.Instead == "" {
				w.reach(markAdded)
			} else {
				w.reach(markMoved)
			}
		}
	case *catalog.RetireReplicas:
		w.reach(markRetire)
	case *catalog.MarkNode:
		switch {
		case c.Leaving:
			w.reach(markNodeLeaves)
		case c.Draining:
			w.reach(markDrained)
		default:
			w.reach(markUndrained)
		}
	case *catalog.RemoveNode:
		w.reach(markNodeRemoved)
	}
}

// misplaced returns an operator's request that is not fulfilled yet, or "".
func (op *operators) misplaced() string {
	w := op.w
	truth := w.raft.truth
	if l := w.raft.leader; l == nil || !w.raft.leads(l) {
		return "the metadata has no leader"
	}
	for _, x := range op.asked {
		if !x.answered && x.n.lives(x.life) {
			return "an operator waits"
		}
	}
	for _, n := range w.nodes {
		if w.vanished(n.id) {
			continue
		}
		if w.raft.leader.gone[n.id] {
			return fmt.Sprintf("%s takes %s for gone", w.raft.leader.id, n.id)
		}
		m, member := truth.Node(n.id)
		switch {
		case !n.entered:
			return fmt.Sprintf("%s has not entered", n.id)
		case n.server.applied != len(w.raft.log):
			return fmt.Sprintf("%s has applied %d entries of %d", n.id, n.server.applied, len(w.raft.log))
		case !member:
			return fmt.Sprintf("%s is no member", n.id)
		case m.Leaving:
			return fmt.Sprintf("%s is to leave", n.id)
		}
	}
	for _, s := range w.streams {
		if s.deleted {
			continue
		}
		c, ok := truth.Incarnation(s.inc)
		if !ok {
			return fmt.Sprintf("%s is not made", s)
		}
		if why := op.miscounted(s, c); why != "" {
			return why
		}
		if c.Target != "" && c.Led() && !w.vanished(c.Target) {
			return fmt.Sprintf("%s is to be led from %s, it is from %s", s, c.Target, c.Leader.Node)
		}
		if m, ok := truth.Node(c.Leader.Node); ok && m.Draining {
			for _, r := range c.Replicas {
				if other, ok := truth.Node(r.Node); ok && !other.Draining && r.Voter && !r.NonVoting && !w.vanished(r.Node) {
					return fmt.Sprintf("%s is led from %s, which drains", s, c.Leader.Node)
				}
			}
		}
	}
	return ""
}
