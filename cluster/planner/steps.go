package planner

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// FenceRequest asks a replica to refuse all epochs below a new one, and to report the end of
// its log (rules A2, A3 in replication/PROTOCOL.md).
type FenceRequest struct {
	Stream *catalog.Stream // as it was when the epoch was granted; Epoch is the one to promise
}

// Installation tells a replica that it leads, and what it inherits from the election. It is safe to
// repeat. A leader that gets it again cancels any handover in progress, because a new coordinator
// would not finish that (D4).
type Installation struct {
	protocol.Assignment
	Inheritance protocol.Inheritance
}

// NodeFences are all fences for one node: one frame, one sync.
type NodeFences struct {
	Node     protocol.NodeID
	Requests []FenceRequest
}

// NodeInstalls are all new leaders on one node.
type NodeInstalls struct {
	Node        protocol.NodeID
	Assignments []Installation
}

// Handover asks the leader on From to stop accepting, to commit all that it
// has, and to answer when To holds it durably (D4).
type Handover struct {
	Stream   chunk.Incarnation
	Epoch    chunk.Epoch
	From, To protocol.NodeID
}

// Stuck is a stream that can't get a leader, and why.
type Stuck struct {
	Stream *catalog.Stream
	Reason string
}

// Steps are the coordinator's next actions for many streams. Streams keep the order in
// which NextSteps got them, and nodes are sorted.
type Steps struct {
	Grants    []catalog.Grant // one GrantEpochs
	Fences    []NodeFences
	Elected   []catalog.Assign // one AssignLeaders
	Installs  []NodeInstalls
	Handovers []Handover
	Cleared   []catalog.Cleared // one ClearReplicas
	Added     []catalog.Added   // one AddReplicas
	Retired   []catalog.Retired // one RetireReplicas
	Removed   []catalog.Removed // one RemoveReplicas
	Balanced  uint64            // the order that one EndBalance ends, or 0
	Stuck     []Stuck
	// Wake is when the streams in Waiting need another look even without an event. 0 is
	// never.
	Wake    protocol.Tick
	Waiting []chunk.Incarnation
}

// Empty says whether there is nothing to do now.
func (s *Steps) Empty() bool {
	return len(s.Grants)+len(s.Fences)+len(s.Elected)+len(s.Installs)+len(s.Handovers)+
		len(s.Cleared)+len(s.Added)+len(s.Retired)+len(s.Removed) == 0 && s.Balanced == 0
}

// NextSteps says what each of the given streams needs next. It looks only at the current
// state, so another call makes up for a lost event. It marks the returned steps as started
// in g, whose methods record their outcomes.
//
//	led, not known to be installed  → install     → Installed, InstallFailed, Over
//	led, epoch over or leader gone  → grant the next epoch
//	not led, voters not asked       → fence them  → Reported, FenceFailed
//	not led, enough reports         → record the leader
//	led, leader is non-voting       → clear it
//	led, leader wanted elsewhere    → hand over   → HandedOver, HandoverFailed
//	led, leader's disk is full      → hand over, if a majority has free space
//	replica on a leaving node       → add one elsewhere in its place
//	learner that is to go           → remove it, unless it was a voter (Removals)
func NextSteps(s *catalog.State, g *Elections, streams []chunk.Incarnation, now protocol.Tick) Steps {
	var steps Steps
	d := decider{
		state: s, elections: g, now: now, steps: &steps, learners: map[protocol.NodeID]int{},
		fences: map[protocol.NodeID][]FenceRequest{}, installs: map[protocol.NodeID][]Installation{},
	}
	for _, i := range streams {
		stream, ok := s.Incarnation(i)
		if !ok {
			g.Forget(i)
			continue
		}
		if stream.Led() {
			d.led(stream)
		} else {
			d.elect(stream)
		}
		d.move(stream)
	}
	for n := range s.Nodes() {
		if requests := d.fences[n.ID]; len(requests) > 0 {
			steps.Fences = append(steps.Fences, NodeFences{n.ID, requests})
		}
		if list := d.installs[n.ID]; len(list) > 0 {
			steps.Installs = append(steps.Installs, NodeInstalls{n.ID, list})
		}
	}
	return steps
}

// decider collects the steps of one call.
type decider struct {
	state     *catalog.State
	elections *Elections
	now       protocol.Tick
	steps     *Steps
	fences    map[protocol.NodeID][]FenceRequest
	installs  map[protocol.NodeID][]Installation
	// learners counts the learners that this call adds, by node.
	learners map[protocol.NodeID]int
	// These are set when the first replica needs a place.
	known []targetNode
	scale *nodeLoads
}

// led handles a stream whose newest epoch has a leader.
func (d *decider) led(s *catalog.Stream) {
	p := d.elections.of(s)
	switch {
	case p.leaderResigned, d.elections.Present(s.Leader.Node) == Gone && d.majorityUp(s):
		d.steps.Grants = append(d.steps.Grants, catalog.Grant{Stream: s.Incarnation, Epoch: s.Epoch + 1, Prefer: p.passed.successor(s)})
	case p.installed:
		d.clearLeader(s)
		if !d.relieve(s, p) {
			d.handOver(s, p)
		}
	case p.installing:
	case d.elections.Present(s.Leader.Node) == Gone:
		// No majority is up here, so no successor could be elected. A new epoch would only
		// stop a leader that may still reach a majority. Wait until a node returns.
		d.steps.Stuck = append(d.steps.Stuck, Stuck{s, fmt.Sprintf("its leader on %s is gone, and too few voters are up to elect another", s.Leader.Node)})
	case p.retry > d.now:
		d.wake(s, p.retry)
	default:
		a, _ := s.Assignment()
		p.installing = true
		d.installs[a.Node] = append(d.installs[a.Node], Installation{a, p.inheritance})
	}
}

// clearLeader ends the NonVoting flag of a sole voter once it leads. No other leader could confirm
// that it has caught up (D2).
func (d *decider) clearLeader(s *catalog.Stream) {
	if r, _ := s.Replica(s.Leader.Node); r.NonVoting || r.Chosen {
		d.steps.Cleared = append(d.steps.Cleared, catalog.Cleared{Stream: s.Incarnation, Node: r.Node, Registration: r.Registration, Epoch: s.Epoch})
	}
}

// successor returns the node that the election after h should prefer, or "". If this coordinator has
// seen no handover, it prefers the target of an operator's pending transfer. Every election clears
// that request, so it would otherwise be lost.
func (h succession) successor(s *catalog.Stream) protocol.NodeID {
	if h.to == "" && s.MayLead(s.Target) {
		return s.Target
	}
	return h.to
}

// elect handles a stream whose newest epoch has no leader yet.
func (d *decider) elect(s *catalog.Stream) {
	p := d.elections.of(s)
	if p.retry <= d.now {
		d.fence(s, p)
	}
	decision := s.SelectLeader(p.reports, d.preference(s)...)
	enough := decision.Kind == protocol.Elected
	switch {
	case enough && (p.decided(decision.Node) || d.now >= p.deadline(s)):
		p.inheritance = decision.Inheritance
		d.steps.Elected = append(d.steps.Elected, catalog.Assign{
			Stream: s.Incarnation, Epoch: s.Epoch, Node: decision.Node, Run: decision.Run, ConfigVersion: s.ConfigVersion,
		})
	case enough:
		d.wake(s, p.deadline(s)) // more may come, and may hold more
	case len(p.asked) == 0:
		d.steps.Stuck = append(d.steps.Stuck, Stuck{s, p.why(decision)})
		p.later(d.now)
		d.wake(s, p.retry)
	case p.retry > d.now:
		d.wake(s, p.retry) // retry the failed fences while the others are still open
	}
}

// deadline is when the election stops waiting for live voters that have not reported.
func (p *election) deadline(s *catalog.Stream) protocol.Tick {
	switch {
	case s.Epoch == 1 && slices.Contains(p.asked, s.Preferred):
		return p.since + placeTimeout
	case slices.Contains(p.asked, p.before.successor(s)):
		return max(p.began+moveTargetTimeout, p.since+fenceTimeout)
	}
	return p.since + fenceTimeout
}

// fence asks the voters that are up and owe a report.
func (d *decider) fence(s *catalog.Stream, p *election) {
	for _, id := range s.Voters() {
		if d.elections.Present(id) == Gone || p.reported(id) || slices.Contains(p.asked, id) {
			continue
		}
		p.asked = append(p.asked, id)
		p.began = cmp.Or(p.began, d.now)
		p.since = d.now
		d.fences[id] = append(d.fences[id], FenceRequest{s})
	}
}

// preference orders the voters for ties: the preferred node, then spread by a
// hash; nodes that drain come last, after those with a troubled disk.
func (d *decider) preference(s *catalog.Stream) []protocol.NodeID {
	voters := s.Voters()
	slices.SortFunc(voters, func(a, b protocol.NodeID) int {
		return cmp.Or(
			cmp.Compare(d.draining(a), d.draining(b)),
			cmp.Compare(d.shunned(a), d.shunned(b)),
			cmp.Compare(unlike(a, s.Preferred), unlike(b, s.Preferred)),
			cmp.Compare(mix(uint64(s.Incarnation), a), mix(uint64(s.Incarnation), b)),
		)
	})
	return voters
}

func (d *decider) draining(id protocol.NodeID) int {
	if n, ok := d.state.Node(id); ok && !n.Draining {
		return 0
	}
	return 1
}

func unlike(a, b protocol.NodeID) int {
	if a == b {
		return 0
	}
	return 1
}

// majorityUp says whether an election could succeed now.
func (d *decider) majorityUp(s *catalog.Stream) bool {
	up := 0
	for _, r := range s.Replicas {
		if r.Voter && !r.NonVoting && d.elections.Present(r.Node) == Up {
			up++
		}
	}
	return up >= s.Configuration().Quorum()
}

func (d *decider) wake(s *catalog.Stream, at protocol.Tick) {
	if d.steps.Wake == 0 || at < d.steps.Wake {
		d.steps.Wake = at
	}
	d.steps.Waiting = append(d.steps.Waiting, s.Incarnation)
}

// why says in words what an election lacks.
func (p *election) why(d protocol.Decision) string {
	var b strings.Builder
	if d.Mark.Compare(d.Tail) > 0 {
		fmt.Fprintf(&b, "a damaged replica held chunks up to %s, the best undamaged one has %s; ", d.Mark, d.Tail)
	}
	if d.Kind == protocol.Lost {
		b.WriteString("all voters have reported and too few of them have a complete log (see millrace stream recover)")
	} else {
		fmt.Fprintf(&b, "no report from %v", d.Missing)
	}
	for _, r := range p.refused {
		fmt.Fprintf(&b, "; %s: %s", r.node, r.reason)
	}
	return b.String()
}
