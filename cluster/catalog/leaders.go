package catalog

import (
	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Grant asks for a stream's next epoch, which ends the present one.
type Grant struct {
	Stream chunk.Incarnation `json:"stream"`
	// Epoch must be the stream's newest epoch plus one. So two proposers with the same
	// view cause only one new epoch.
	Epoch chunk.Epoch `json:"epoch"`
	// Prefer, if given, breaks ties in elections from now on: the target of a
	// transfer.
	Prefer protocol.NodeID `json:"prefer,omitempty"`
}

// GrantEpochs gives out epochs for many streams independently (rule A1 in
// replication/PROTOCOL.md).
type GrantEpochs struct {
	Streams []Grant `json:"streams"`
}

func (*GrantEpochs) kind() string { return "epochs.grant" }

func (c *GrantEpochs) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, g := range c.Streams {
		s, r := e.modify(g.Stream)
		if r == nil && g.Epoch != s.Epoch+1 {
			r = refuse(ErrStaleEpoch, "stream %q is at epoch %d, the next is not %d", s.Name, s.Epoch, g.Epoch)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		s.Epoch = g.Epoch
		s.Leader = Leader{}
		if g.Prefer != "" {
			s.Preferred = g.Prefer
		}
		e.putStream(s)
		out[i].Epoch = s.Epoch
	}
	return out
}

// Assign records the outcome of one election.
type Assign struct {
	Stream        chunk.Incarnation      `json:"stream"`
	Epoch         chunk.Epoch            `json:"epoch"`
	Node          protocol.NodeID        `json:"node"`
	Run           protocol.RunID         `json:"run"`
	ConfigVersion protocol.ConfigVersion `json:"config-version"`
}

// AssignLeaders records the winners of many elections independently. The first record for
// an epoch wins (A1). The election must have used the newest configuration (A4), and the
// winner must be eligible.
type AssignLeaders struct {
	Leaders []Assign `json:"leaders"`
}

func (*AssignLeaders) kind() string { return "leaders.assign" }

func (c *AssignLeaders) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Leaders))
	for i, a := range c.Leaders {
		s, r := e.modify(a.Stream)
		if r == nil {
			r = s.electable(a)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		out[i].Epoch = s.Epoch
		leader := Leader{Node: a.Node, Run: a.Run, ConfigVersion: a.ConfigVersion}
		if s.Leader == leader {
			continue // the same outcome once more
		}
		if s.Target == a.Node && s.Pinned != a.Node {
			s.Pinned = "" // an operator has moved the leader elsewhere
		}
		s.Leader = leader
		s.Target = ""
		e.putStream(s)
	}
	return out
}

// electable says why an election's outcome can't be recorded, or nil.
func (s *Stream) electable(a Assign) *Refusal {
	leader := Leader{Node: a.Node, Run: a.Run, ConfigVersion: a.ConfigVersion}
	switch {
	case a.Epoch != s.Epoch:
		return refuse(ErrStaleEpoch, "stream %q is at epoch %d, not %d", s.Name, s.Epoch, a.Epoch)
	case s.Led() && s.Leader != leader:
		return refuse(ErrStaleEpoch, "epoch %d of stream %q has its leader on %q", s.Epoch, s.Name, s.Leader.Node)
	case s.Led():
		return nil
	case a.ConfigVersion != s.ConfigVersion:
		return refuse(ErrStaleVersion, "stream %q is at version %d, not %d", s.Name, s.ConfigVersion, a.ConfigVersion)
	}
	r, ok := s.Replica(a.Node)
	switch {
	case !ok:
		return refuse(ErrReplicaMissing, "stream %q has none on %q", s.Name, a.Node)
	case !r.Voter || r.NonVoting && len(s.Voters()) > 1: // a sole voter may lead even while it is marked NonVoting
		return refuse(ErrUnsafe, "the replica of %q on %q is non-voting and can't lead", s.Name, a.Node)
	}
	return nil
}

// Transfer requests a leader on node To. An empty To withdraws the request.
type Transfer struct {
	Stream chunk.Incarnation `json:"stream"`
	To     protocol.NodeID   `json:"to"`
}

// TransferLeaders records many transfers independently. The coordinator then asks each
// leader to hand over (D4).
type TransferLeaders struct {
	Transfers []Transfer `json:"transfers"`
}

func (*TransferLeaders) kind() string { return "leaders.transfer" }

func (c *TransferLeaders) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Transfers))
	for i, x := range c.Transfers {
		s, r := e.modify(x.Stream)
		if r == nil {
			r = s.transferable(x.To)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		if s.Leader.Node == x.To {
			x.To = "" // the target already leads
		}
		if s.Target != x.To {
			s.Target = x.To
			e.putStream(s)
		}
	}
	return out
}

// MayLead tells whether a stream's leader can be moved to a node.
func (s *Stream) MayLead(node protocol.NodeID) bool { return s.transferable(node) == nil }

// transferable says why a stream can't be led from a node, or nil.
func (s *Stream) transferable(to protocol.NodeID) *Refusal {
	if to == "" {
		return nil
	}
	r, ok := s.Replica(to)
	switch {
	case !ok:
		return refuse(ErrReplicaMissing, "stream %q has none on %q", s.Name, to)
	case !r.Voter || r.NonVoting || r.Leaving:
		return refuse(ErrUnsafe, "the replica of %q on %q can't lead: it is a learner, non-voting or on its way out", s.Name, to)
	}
	return nil
}

// PinLeader sets Stream.Pinned, the node to which balancing returns the leader. An empty
// Node removes the pin.
type PinLeader struct {
	Stream chunk.Incarnation `json:"stream"`
	Node   protocol.NodeID   `json:"node"`
}

func (*PinLeader) kind() string { return "leader.pin" }

func (c *PinLeader) apply(e *edit) []Outcome {
	s, r := e.modify(c.Stream)
	if r == nil {
		r = s.transferable(c.Node)
	}
	if r == nil && s.Pinned != c.Node {
		s.Pinned = c.Node
		e.putStream(s)
	}
	return singleResult(r)
}
