package planner

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// SweepEvery is how often the caller runs Sweep, so that a lost event costs only time.
const SweepEvery protocol.Tick = 10_000

// Planner is the coordinator's state during one raft term. The next leader starts with a new one.
// After each event the caller must run a Round.
type Planner struct {
	elections *Elections
	due       map[chunk.Incarnation]bool // for the next round
	waiting   map[chunk.Incarnation]bool // for the first round from wakeAt on
	wakeAt    protocol.Tick
	balancer  balancer
}

// New makes a Planner that takes all nodes for up.
func New() *Planner {
	return &Planner{elections: NewElections(), due: map[chunk.Incarnation]bool{}, waiting: map[chunk.Incarnation]bool{}}
}

// Round decides the next steps for the streams that are due, and returns those streams in order.
// view must be at least as new as all events so far.
func (p *Planner) Round(view *catalog.State, now protocol.Tick) (Steps, []chunk.Incarnation) {
	if p.wakeAt != 0 && p.wakeAt <= now {
		maps.Copy(p.due, p.waiting)
		clear(p.waiting)
		p.wakeAt = 0
	}
	streams := slices.Sorted(maps.Keys(p.due))
	clear(p.due)
	steps := NextSteps(view, p.elections, streams, now)
	for _, i := range steps.Waiting {
		p.waiting[i] = true
	}
	if steps.Wake != 0 && (p.wakeAt == 0 || steps.Wake < p.wakeAt) {
		p.wakeAt = steps.Wake
	}
	return steps, streams
}

// WakeAt returns when a Round is needed even without an event, or 0 for never.
func (p *Planner) WakeAt() protocol.Tick { return p.wakeAt }

// Leads tells whether the leader of a stream's newest epoch has confirmed that it leads.
func (p *Planner) Leads(s *catalog.Stream) bool {
	return p.elections.IsInstalled(s.Incarnation, s.Epoch)
}

// Touch has the next Round look at streams.
func (p *Planner) Touch(streams ...chunk.Incarnation) {
	for _, i := range streams {
		p.due[i] = true
	}
}

// Sweep makes all streams due.
func (p *Planner) Sweep(view *catalog.State) {
	for s := range view.Streams() {
		p.Touch(s.Incarnation)
	}
}

// Affected returns the streams to Touch after changes of the catalog.
func Affected(view *catalog.State, changes []catalog.Change) (streams []chunk.Incarnation) {
	for _, c := range changes {
		switch c.Kind {
		case catalog.NodeChanged:
			streams = append(streams, view.Held(c.Node)...)
		case catalog.StreamChanged:
			streams = append(streams, cmp.Or(c.Stream, c.Before).Incarnation)
		}
	}
	return streams
}

// SetPresence records that a node has gone or returned.
func (p *Planner) SetPresence(view *catalog.State, node protocol.NodeID, is Presence) {
	if p.elections.See(node, is) {
		p.balancer.disturbed = true
	}
	p.Touch(view.Held(node)...)
}

// SetDisks records the state of all disks. A node that is missing from states has a sound one.
func (p *Planner) SetDisks(view *catalog.State, states map[protocol.NodeID]disks.State) {
	for n := range view.Nodes() {
		p.elections.SeeDisk(n.ID, states[n.ID])
		if states[n.ID].Is(disks.Full) { // any change may have given its leaders a place to go
			p.Touch(view.Held(n.ID)...)
		}
	}
}

// SetSizes records the latest measurement of the replicas.
func (p *Planner) SetSizes(sizes *Sizes) { p.elections.sizes = sizes }

// Restarted records that a node runs a new process. Its leaders will be asked whether they still
// lead.
func (p *Planner) Restarted(view *catalog.State, node protocol.NodeID) {
	p.elections.Restarted(view, node)
	p.balancer.disturbed = true
	p.Touch(view.Held(node)...)
}

// Resigned records that the leader of an epoch has stopped leading. If it handed the stream over,
// successor is the node that holds all its chunks; otherwise successor is "".
func (p *Planner) Resigned(view *catalog.State, stream chunk.Incarnation, epoch chunk.Epoch, successor protocol.NodeID) {
	if s, ok := view.Incarnation(stream); ok && successor != "" {
		p.elections.HandedOver(s, epoch, successor)
	} else if ok {
		p.elections.Over(s, epoch)
	}
	p.Touch(stream)
}

// FenceAnswered records a node's answer to a fence, the election's request to promise an
// epoch and report the end of its log. After an error the node is asked again later.
func (p *Planner) FenceAnswered(node protocol.NodeID, q FenceRequest, a FenceAnswer, now protocol.Tick) {
	if a.Err == nil {
		p.elections.Reported(a.Report)
	} else {
		p.elections.FenceFailed(q.Stream.Incarnation, q.Stream.Epoch, node, a.Err.Error(), now)
	}
	p.Touch(q.Stream.Incarnation)
}

// InstallAnswered records a new leader's answer. ErrVoid ends the epoch (rule A5 in
// replication/PROTOCOL.md). After any other error the installation is repeated later.
func (p *Planner) InstallAnswered(view *catalog.State, a protocol.Assignment, err error, now protocol.Tick) {
	switch s, ok := view.Incarnation(a.Stream); {
	case err == nil:
		p.elections.Installed(a.Stream, a.Epoch)
	case ok && errors.Is(err, ErrVoid):
		p.elections.Over(s, a.Epoch)
	default:
		p.elections.InstallFailed(a.Stream, a.Epoch, now)
	}
	p.Touch(a.Stream)
}

// HandoverAnswered records a leader's answer, and tells whether the handover has succeeded. After
// an error the leader stays, and is asked again later.
func (p *Planner) HandoverAnswered(view *catalog.State, h Handover, err error, now protocol.Tick) bool {
	p.Touch(h.Stream)
	if s, ok := view.Incarnation(h.Stream); ok && err == nil {
		p.elections.HandedOver(s, h.Epoch, h.To)
		return true
	}
	p.elections.HandoverFailed(h.Stream, h.Epoch, now)
	return false
}
