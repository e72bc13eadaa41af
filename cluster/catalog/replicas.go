package catalog

import (
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// Registered is one replica to be registered again. A registration numbers a replica's entry
// in the catalog. After a new one, the replica's earlier acks no longer count.
type Registered struct {
	Stream chunk.Incarnation `json:"stream"`
	// From is the replica's registration as its node saw it in the catalog, so
	// that a repetition does not count twice.
	From protocol.Registration `json:"from"`
}

// RegisterReplicas makes replicas of one node non-voting because they were emptied or damaged
// (rules D1, A7 in replication/PROTOCOL.md). Each outcome holds the stream's newest epoch,
// which the replica must first sync as its promise, the lowest epoch that it accepts. If the
// replica was the leader, a new epoch begins, because an epoch must never have a second
// leader (A1).
type RegisterReplicas struct {
	Node    protocol.NodeID `json:"node"`
	Streams []Registered    `json:"streams"`
}

func (*RegisterReplicas) kind() string { return "replicas.register" }

func (c *RegisterReplicas) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, g := range c.Streams {
		s, at, r := e.modifyReplica(g.Stream, c.Node)
		if r == nil && s.Replicas[at].Registration != g.From {
			r = refuse(ErrStaleVersion, "the replica of %q on %q is at registration %d, not %d",
				s.Name, c.Node, s.Replicas[at].Registration, g.From)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		s.setNonVoting(at)
		e.putStream(s)
		out[i].Epoch = s.Epoch
		out[i].Registration = s.Replicas[at].Registration
	}
	return out
}

// setNonVoting excludes a replica from majorities and gives it a new registration. That number
// is the configuration version, which never repeats.
func (s *Stream) setNonVoting(at int) {
	s.ConfigVersion++
	s.Replicas[at].NonVoting = true
	s.Replicas[at].Registration = protocol.Registration(s.ConfigVersion)
	if s.Leader.Node == s.Replicas[at].Node {
		s.Epoch++
		s.Leader = Leader{}
	}
}

// Cleared is a non-voting replica that may count towards the quorum again.
type Cleared struct {
	Stream       chunk.Incarnation     `json:"stream"`
	Node         protocol.NodeID       `json:"node"`
	Registration protocol.Registration `json:"registration"` // the registration under which the replica caught up
	Epoch        chunk.Epoch           `json:"epoch"`        // of the leader that says so
}

// ClearReplicas lets non-voting replicas count towards the quorum again (D2). Only the leader of a
// stream's newest epoch proposes it, once the replica holds that leader's first chunk (the barrier)
// and everything committed. The coordinator proposes it for a sole voter that leads.
type ClearReplicas struct {
	Replicas []Cleared `json:"replicas"`
}

func (*ClearReplicas) kind() string { return "replicas.clear" }

func (c *ClearReplicas) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Replicas))
	for i, g := range c.Replicas {
		s, at, r := e.modifyReplica(g.Stream, g.Node)
		switch {
		case r != nil:
		case g.Epoch != s.Epoch || !s.Led():
			r = refuse(ErrStaleEpoch, "stream %q is at epoch %d; %d leads no more", s.Name, s.Epoch, g.Epoch)
		case g.Registration != s.Replicas[at].Registration:
			r = refuse(ErrStaleVersion, "the replica of %q on %q is at registration %d, not %d",
				s.Name, g.Node, s.Replicas[at].Registration, g.Registration)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		if s.Replicas[at].NonVoting || s.Replicas[at].Chosen {
			s.Replicas[at].NonVoting = false
			s.Replicas[at].Chosen = false
			s.ConfigVersion++
			e.putStream(s)
		}
	}
	return out
}

// Added is one replica to be made.
type Added struct {
	Stream chunk.Incarnation `json:"stream"`
	Node   protocol.NodeID   `json:"node"`
	// Instead, if set, is the node whose replica the new one replaces.
	Instead protocol.NodeID `json:"instead,omitempty"`
	// Automatic means that the cluster has chosen the node. Stream.Copies then stays as it is,
	// and the stream gets no more replicas than it wants.
	Automatic bool `json:"automatic,omitempty" since:"4"`
}

// AddReplicas adds learners. A learner receives chunks, but counts towards no majority
// until it has caught up and the leader promotes it. The command also registers it (D1):
// its node syncs the catalog's epoch as its promise, and that epoch is at least the one at
// this command.
type AddReplicas struct {
	Replicas []Added `json:"replicas"`
}

func (*AddReplicas) kind() string { return "replicas.add" }

func (c *AddReplicas) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Replicas))
	for i, a := range c.Replicas {
		s, r := e.modify(a.Stream)
		if r == nil {
			r = e.add(s, a)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		e.putStream(s)
		out[i].Epoch = s.Epoch
		out[i].Registration = s.Replicas[s.replica(a.Node)].Registration
	}
	return out
}

func (e *edit) add(s *Stream, a Added) *Refusal {
	before := s.Staying()
	at := s.replica(a.Node)
	// A voter that was about to leave can take the place of another replica without a copy.
	stays := at >= 0 && a.Automatic && a.Instead != "" && s.Replicas[at].LeavingVoter()
	switch {
	case at >= 0 && !stays:
		return refuse(ErrReplicaExists, "stream %q on %q", s.Name, a.Node)
	case !e.member(a.Node):
		return refuse(ErrNodeMissing, "%q", a.Node)
	case a.Instead != "":
		if r := s.makeWay(a.Instead); r != nil {
			return r
		}
	case a.Automatic && before >= s.Copies.Wanted:
		return refuse(ErrReplicaExists, "stream %q has the %d replicas that it wants", s.Name, s.Copies.Wanted)
	}
	if stays {
		s.Replicas[at].Leaving = false
		return nil
	}
	s.ConfigVersion++
	s.Replicas = append(s.Replicas, Replica{Node: a.Node, NonVoting: true, Registration: protocol.Registration(s.ConfigVersion)})
	sortReplicas(s.Replicas)
	if !a.Automatic && !e.Leaving(a.Instead) {
		e.placedByHand(s, before)
	}
	return nil
}

// makeWay marks a replica that another one is to replace.
func (s *Stream) makeWay(node protocol.NodeID) *Refusal {
	at := s.replica(node)
	switch {
	case at < 0:
		return refuse(ErrReplicaMissing, "stream %q has none on %q", s.Name, node)
	case s.Replicas[at].Leaving:
		return refuse(ErrReplicaMissing, "the replica of %q on %q is on its way out already", s.Name, node)
	}
	s.leave(at)
	return nil
}

// leave marks a replica as leaving. It cancels a transfer or pin to that node, which would
// otherwise take effect if the node got a replica again.
func (s *Stream) leave(at int) {
	s.Replicas[at].Leaving = true
	if s.Target == s.Replicas[at].Node {
		s.Target = ""
	}
	if s.Pinned == s.Replicas[at].Node {
		s.Pinned = ""
	}
}

// Leaving tells whether a member is being removed.
func (s *State) Leaving(id protocol.NodeID) bool {
	n, ok := s.Node(id)
	return ok && n.Leaving
}

func (e *edit) member(id protocol.NodeID) bool {
	_, ok := e.nodes.get(id)
	return ok
}

// VoterChange makes a learner a voter or a voter a learner.
type VoterChange struct {
	Stream       chunk.Incarnation      `json:"stream"`
	Epoch        chunk.Epoch            `json:"epoch"`
	Version      protocol.ConfigVersion `json:"version"` // the configuration version that the leader has settled
	Node         protocol.NodeID        `json:"node"`
	Registration protocol.Registration  `json:"registration"`
	Voter        bool                   `json:"voter"` // true promotes the replica, and false demotes it
}

// ChangeVoters changes one voter in each of many streams (D3). Only the leader of the
// newest epoch proposes a change. It thereby asserts that Version is settled: its barrier
// is committed, it has adopted Version, and a majority of Version durably holds everything
// up to its commit. A promotion also asserts that the learner has caught up (D2).
type ChangeVoters struct {
	Changes []VoterChange `json:"changes"`
}

func (*ChangeVoters) kind() string { return "voters.change" }

func (c *ChangeVoters) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Changes))
	for i := range c.Changes {
		out[i].Refusal = e.changeVoter(&c.Changes[i])
	}
	return out
}

func (e *edit) changeVoter(c *VoterChange) *Refusal {
	s, at, r := e.modifyReplica(c.Stream, c.Node)
	if r == nil && s.Replicas[at].Voter == c.Voter && s.Replicas[at].Registration == c.Registration {
		return nil // the same change once more
	}
	if r == nil {
		r = s.voterChangeable(c, at)
	}
	if r != nil {
		return r
	}
	s.Replicas[at].Voter = c.Voter
	if c.Voter {
		s.Replicas[at].NonVoting = false
	}
	s.unsettle()
	e.putStream(s)
	return nil
}

// Allows tells whether ChangeVoters would accept a change of one of the stream's replicas.
func (s *Stream) Allows(c *VoterChange) bool { return s.voterChangeable(c, s.replica(c.Node)) == nil }

// voterChangeable says why the voters can't be changed so, or nil.
func (s *Stream) voterChangeable(c *VoterChange, at int) *Refusal {
	switch {
	case !s.Led():
		return refuse(ErrUnsettled, "stream %q is in an election", s.Name)
	case c.Epoch != s.Epoch:
		return refuse(ErrStaleEpoch, "stream %q is at epoch %d, not %d", s.Name, s.Epoch, c.Epoch)
	case c.Version != s.ConfigVersion:
		return refuse(ErrUnsettled, "version %d of stream %q is not yet settled", s.ConfigVersion, s.Name)
	case c.Registration != s.Replicas[at].Registration:
		return refuse(ErrStaleVersion, "the replica of %q on %q is at registration %d, not %d",
			s.Name, c.Node, s.Replicas[at].Registration, c.Registration)
	case c.Voter && s.Replicas[at].Leaving:
		return refuse(ErrUnsafe, "the replica of %q on %q is on its way out", s.Name, c.Node)
	}
	if after := slices.Clone(s.Replicas); !c.Voter {
		after[at].Voter = false
		if voters, clean := countVoters(after); 2*clean <= voters {
			return refuse(ErrUnsafe, "without %q stream %q has %d voters of which %d count", c.Node, s.Name, voters, clean)
		}
	}
	return nil
}

// countVoters returns the number of voters, and the number of voters that are not marked NonVoting.
func countVoters(replicas []Replica) (voters, clean int) {
	for _, r := range replicas {
		if r.Voter {
			voters++
			if !r.NonVoting {
				clean++
			}
		}
	}
	return voters, clean
}

// Retired marks one replica as leaving. Stay takes that back.
type Retired struct {
	Stream chunk.Incarnation `json:"stream"`
	Node   protocol.NodeID   `json:"node"`
	Stay   bool              `json:"stay,omitempty"`
	// Automatic means that the cluster has chosen the replica. Stream.Copies then stays as it
	// is, and a wanted voter goes only with its node.
	Automatic bool `json:"automatic,omitempty" since:"4"`
}

// RetireReplicas marks replicas as leaving. The leaders and the coordinator do the rest:
// the replacements catch up and become voters, the leaving voter becomes a learner, and
// the learner is removed.
type RetireReplicas struct {
	Replicas []Retired `json:"replicas"`
}

func (*RetireReplicas) kind() string { return "replicas.retire" }

func (c *RetireReplicas) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Replicas))
	for i, x := range c.Replicas {
		s, at, r := e.modifyReplica(x.Stream, x.Node)
		if r != nil {
			out[i].Refusal = r
			continue
		}
		if s.Replicas[at].Leaving == !x.Stay {
			continue
		}
		out[i].Refusal = e.retire(s, at, x)
	}
	return out
}

func (e *edit) retire(s *Stream, at int, x Retired) *Refusal {
	before := s.Staying()
	s.Replicas[at].Leaving = false
	if !x.Stay {
		s.leave(at)
	}
	switch {
	case s.Staying() == 0:
		return refuse(ErrUnsafe, "stream %q would be left without a replica; add one on another node first", s.Name)
	case e.Leaving(x.Node):
	case !x.Automatic:
		e.placedByHand(s, before)
	case s.Replicas[at].Voter && s.Staying() < s.Copies.Wanted:
		return refuse(ErrUnsafe, "stream %q wants its %d replicas", s.Name, s.Copies.Wanted)
	}
	e.putStream(s)
	return nil
}

// Removed is one replica to be taken away.
type Removed struct {
	Stream chunk.Incarnation `json:"stream"`
	Node   protocol.NodeID   `json:"node"`
	// Registration is the one that the proposer saw, so that a repetition does
	// not remove a replica that was added since.
	Registration protocol.Registration `json:"registration"`
}

// RemoveReplicas takes learners away; their nodes delete what they hold. A
// voter is made a learner first, a leader moved first.
type RemoveReplicas struct {
	Replicas []Removed `json:"replicas"`
}

func (*RemoveReplicas) kind() string { return "replicas.remove" }

func (c *RemoveReplicas) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Replicas))
	for i, x := range c.Replicas {
		s, at, r := e.modifyReplica(x.Stream, x.Node)
		switch {
		case r != nil:
		case s.Replicas[at].Registration != x.Registration:
			r = refuse(ErrReplicaMissing, "registration %d of stream %q on %q", x.Registration, s.Name, x.Node)
		case s.Replicas[at].Voter:
			r = refuse(ErrUnsafe, "the replica of %q on %q is a voter", s.Name, x.Node)
		case s.Leader.Node == x.Node:
			r = refuse(ErrLeader, "stream %q on %q", s.Name, x.Node)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		s.Replicas = slices.Delete(s.Replicas, at, at+1)
		s.ConfigVersion++
		e.putStream(s)
	}
	return out
}

// modifyReplica is modify that also finds a node's replica.
func (e *edit) modifyReplica(i chunk.Incarnation, node protocol.NodeID) (*Stream, int, *Refusal) {
	s, r := e.modify(i)
	if r != nil {
		return nil, 0, r
	}
	at := s.replica(node)
	if at < 0 {
		return nil, 0, refuse(ErrReplicaMissing, "stream %q has none on %q", s.Name, node)
	}
	return s, at, nil
}
