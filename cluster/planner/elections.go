package planner

import (
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/disks"
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Presence is the coordinator's belief about a node. A wrong belief costs time, never
// data.
type Presence uint8

const (
	// Up: the node answers, as far as is known.
	Up Presence = iota
	// Gone: the node has not answered for longer than the grace period.
	Gone
)

func (p Presence) String() string { return [...]string{"up", "gone"}[p] }

// The coordinator's waits, in ticks (milliseconds).
const (
	// fenceTimeout is how long an election with a majority of reports waits for the voters that
	// are up and have not reported: one may hold more. A fence is the request that makes a
	// replica refuse older epochs and report the end of its log.
	fenceTimeout protocol.Tick = 100
	// placeTimeout is how long a stream's first election waits for the preferred node. It
	// delays only the creator. With a shorter wait, a node with a slow disk would lead
	// none of a burst of new streams.
	placeTimeout protocol.Tick = 1_000
	// moveTargetTimeout is how long an election waits for the target of a move. Publishers wait
	// meanwhile. With a shorter wait, one slow sync would undo a whole batch of moves.
	moveTargetTimeout protocol.Tick = 1_000
	// The pause before a retry starts at retryFirst and doubles up to retryMost.
	retryFirst protocol.Tick = 50
	retryMost  protocol.Tick = 2_000
	// deferral is the pause before a step is tried again that had to wait because too many leaders
	// were handing over, or too many learners were catching up on one node.
	deferral protocol.Tick = 20
)

// handoversMax leaders may be handing over at the same time.
const handoversMax = 32

// Elections is what the coordinator knows beyond the catalog: which nodes are up, and how
// far each election has come. It is not stored, so a new coordinator asks again. Its
// methods record events, and NextSteps reads them.
type Elections struct {
	presence map[protocol.NodeID]Presence // absent is Up
	disks    map[protocol.NodeID]disks.State
	sizes    *Sizes
	streams  map[chunk.Incarnation]*election
	// handing lists the streams whose leaders were asked to hand over. Their number is
	// bounded, because such a leader accepts no messages.
	handing map[chunk.Incarnation]chunk.Epoch
}

// election is what this coordinator has done and learned in one epoch of a stream.
type election struct {
	epoch   chunk.Epoch
	asked   []protocol.NodeID // fenced, no answer yet
	began   protocol.Tick     // when the first fence was sent
	since   protocol.Tick     // when the last fence was sent
	reports []protocol.Report
	refused []refusal     // fences that a replica declined
	retry   protocol.Tick // the earliest time for the next attempt
	pause   protocol.Tick // the next pause
	reliefs int           // handovers that were begun for a full disk
	// inheritance is what the winner gets from the other reports: the log start and unwritten
	// stored offsets.
	inheritance protocol.Inheritance

	installing     bool // the leader is being told
	installed      bool // the leader said that it leads
	leaderResigned bool // the leader said that it does not, or no longer
	// passed is the handover that ended this epoch, and before is the one that ended the
	// previous epoch (rule D4 in replication/PROTOCOL.md). Each is zero if there was none.
	passed, before succession
}

// succession is a finished handover. All chunks of the old leader are committed and durable at its
// successor, and the old leader accepts no more messages. So no third replica holds more than these two.
// Only the old leader has the offsets that were stored since.
type succession struct{ from, to protocol.NodeID }

type refusal struct {
	node   protocol.NodeID
	reason string
}

// NewElections starts with no elections, and takes all nodes for up.
func NewElections() *Elections {
	return &Elections{
		presence: make(map[protocol.NodeID]Presence),
		disks:    make(map[protocol.NodeID]disks.State),
		streams:  make(map[chunk.Incarnation]*election),
		handing:  make(map[chunk.Incarnation]chunk.Epoch),
	}
}

// See notes a node's presence and reports whether it is news.
func (g *Elections) See(node protocol.NodeID, p Presence) bool {
	if g.presence[node] == p {
		return false
	}
	g.presence[node] = p
	return true
}

// Present returns a node's presence.
func (g *Elections) Present(node protocol.NodeID) Presence { return g.presence[node] }

// Forget drops what is known of a stream that is gone.
func (g *Elections) Forget(i chunk.Incarnation) {
	delete(g.streams, i)
	delete(g.handing, i)
}

// of returns the election of a stream's newest epoch, and creates it if necessary.
func (g *Elections) of(s *catalog.Stream) *election {
	p := g.streams[s.Incarnation]
	if p == nil || p.epoch != s.Epoch {
		next := &election{epoch: s.Epoch}
		if p != nil && p.epoch+1 == s.Epoch {
			next.before = p.passed
		}
		g.streams[s.Incarnation] = next
		p = next
	}
	return p
}

// at returns the election of an epoch, or nil if it is not the current one.
func (g *Elections) at(i chunk.Incarnation, e chunk.Epoch) *election {
	if p := g.streams[i]; p != nil && p.epoch == e {
		return p
	}
	return nil
}

// Reported takes a replica's answer to a fence.
func (g *Elections) Reported(r protocol.Report) {
	if p := g.at(r.Stream, r.Epoch); p != nil {
		p.drop(r.Node)
		p.reports = slices.DeleteFunc(p.reports, func(old protocol.Report) bool { return old.Node == r.Node })
		p.reports = append(p.reports, r)
	}
}

// FenceFailed notes that a node did not answer a fence, or declined it for a
// reason.
func (g *Elections) FenceFailed(i chunk.Incarnation, e chunk.Epoch, node protocol.NodeID, reason string, now protocol.Tick) {
	if p := g.at(i, e); p != nil {
		p.drop(node)
		p.refused = slices.DeleteFunc(p.refused, func(r refusal) bool { return r.node == node })
		p.refused = append(p.refused, refusal{node, reason})
		p.later(now)
	}
}

// Installed notes that a leader leads.
func (g *Elections) Installed(i chunk.Incarnation, e chunk.Epoch) {
	if p := g.at(i, e); p != nil {
		p.installing = false
		p.installed = true
		p.pause = 0
	}
}

// IsInstalled says whether the leader of an epoch is known to lead.
func (g *Elections) IsInstalled(i chunk.Incarnation, e chunk.Epoch) bool {
	p := g.at(i, e)
	return p != nil && p.installed && !p.leaderResigned
}

// InstallFailed notes that a leader could not be told.
func (g *Elections) InstallFailed(i chunk.Incarnation, e chunk.Epoch, now protocol.Tick) {
	if p := g.at(i, e); p != nil {
		p.installing = false
		p.later(now)
	}
}

// Over records that the elected replica does not lead the epoch: it has restarted, lost
// data or handed over. The stream needs a new epoch.
func (g *Elections) Over(s *catalog.Stream, e chunk.Epoch) {
	if s.Epoch == e {
		p := g.of(s)
		p.installing = false
		p.installed = false
		p.leaderResigned = true
	}
}

// Restarted records that a node runs a new process, so its leaders must be asked whether
// they still lead. It returns their streams.
func (g *Elections) Restarted(s *catalog.State, node protocol.NodeID) []chunk.Incarnation {
	var led []chunk.Incarnation
	for stream := range s.Streams() {
		if stream.Leader.Node == node {
			p := g.of(stream)
			p.installed = false
			p.installing = false
			led = append(led, stream.Incarnation)
		}
	}
	return led
}

// BeginHandover records that a stream's leader is asked to hand over, and returns the request.
func (g *Elections) BeginHandover(s *catalog.Stream, successor protocol.NodeID) Handover {
	g.handing[s.Incarnation] = s.Epoch
	return Handover{s.Incarnation, s.Epoch, s.Leader.Node, successor}
}

// HandingOver tells whether such a request is still unanswered.
func (g *Elections) HandingOver(s *catalog.Stream) bool {
	_, asked := g.handing[s.Incarnation]
	return asked
}

// HandedOver notes that the leader has stopped for good, with everything committed and durable at the
// successor (D4).
func (g *Elections) HandedOver(s *catalog.Stream, e chunk.Epoch, successor protocol.NodeID) {
	delete(g.handing, s.Incarnation)
	g.Over(s, e)
	if s.Epoch == e {
		g.of(s).passed = succession{s.Leader.Node, successor}
	}
}

// HandoverFailed records that the old leader continues to lead.
func (g *Elections) HandoverFailed(i chunk.Incarnation, e chunk.Epoch, now protocol.Tick) {
	delete(g.handing, i)
	if p := g.at(i, e); p != nil {
		p.later(now)
	}
}

func (p *election) drop(node protocol.NodeID) {
	p.asked = slices.DeleteFunc(p.asked, func(n protocol.NodeID) bool { return n == node })
}

// later puts the next attempt off.
func (p *election) later(now protocol.Tick) {
	if p.retry > now {
		return // several failures of one attempt count once
	}
	p.pause = min(max(2*p.pause, retryFirst), retryMost)
	p.retry = now + p.pause
}

// decided tells whether more reports could not change the winner. That holds once all fenced voters have
// answered, or once both sides of a handover have answered and the successor wins.
func (p *election) decided(winner protocol.NodeID) bool {
	return len(p.asked) == 0 || p.before.to == winner && p.reported(p.before.from)
}

func (p *election) reported(node protocol.NodeID) bool {
	return slices.ContainsFunc(p.reports, func(r protocol.Report) bool { return r.Node == node })
}
