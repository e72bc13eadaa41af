package catalog

import (
	"slices"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore/chunk"
)

// A stream without a majority waits, because the missing replicas may hold confirmed messages.
// An operator can give these up, and continue the stream from the reachable copy whose log
// ends highest, by epoch and then LSN (rule A9 in replication/PROTOCOL.md).
//
// Example: n1 and n2 have confirmed the messages before offset 120 and are lost, while n3 has those
// before 100. PlanRecovery chooses n3, and can't call it Complete. RecoverStreams makes n3 the only
// voter of a new epoch, and drops the replicas on n1 and n2, so they have no vote if they return.
// A consumer may have 119 in its database, and would skip new messages that reused 100 to 119. So
// GapsAfterRecovery lets new messages begin far above them. With only two replicas, each confirm
// needed both, so an intact survivor is Complete and needs no gap.

// SelectLeader is protocol.SelectLeader with what the catalog knows about a sole voter.
func (s *Stream) SelectLeader(reports []protocol.Report, prefer ...protocol.NodeID) protocol.Decision {
	reports = slices.Clone(reports)
	for i := range reports {
		r, _ := s.Replica(reports[i].Node)
		reports[i].NonVoting = reports[i].NonVoting && !r.Chosen
		reports[i].Damaged = reports[i].Damaged || r.Replaced
	}
	return protocol.SelectLeader(s.Epoch, reports, s.Configuration(), prefer...)
}

// NeedsRecovery tells whether the replicas that have answered can't confirm messages by themselves.
func (s *Stream) NeedsRecovery(answers []protocol.Remains) bool {
	var reports []protocol.Report
	voters := 0
	leads := false
	for _, a := range answers {
		a.Epoch = s.Epoch
		reports = append(reports, a.Report)
		if r, _ := s.Replica(a.Node); r.Voter {
			voters++
		}
		leads = leads || a.Leads == s.Epoch
	}
	if leads && voters >= s.Configuration().Quorum() {
		return false // the non-voting replicas catch up from the leader (D2)
	}
	return s.SelectLeader(reports).Kind != protocol.Elected
}

// Stranded is NeedsRecovery as far as the catalog shows it. up tells which nodes answer.
func (s *Stream) Stranded(up func(protocol.NodeID) bool) bool {
	if !slices.ContainsFunc(s.Replicas, func(r Replica) bool { return r.NonVoting || !up(r.Node) }) {
		return false
	}
	var answers []protocol.Remains
	for _, r := range s.Replicas {
		a := protocol.Remains{Report: protocol.Report{Node: r.Node, Registration: r.Registration, NonVoting: r.NonVoting}}
		if r.Node == s.Leader.Node {
			a.Leads = s.Epoch
		}
		if up(r.Node) {
			answers = append(answers, a)
		}
	}
	return s.NeedsRecovery(answers)
}

// RecoveryPlan says how a stream would continue.
type RecoveryPlan struct {
	Recovery
	Best protocol.Remains
	// Complete means that Best has every confirmed message.
	Complete bool
}

// PlanRecovery chooses the best of the replicas that have answered. There must be one. The highest
// tail wins, even if its replica is a learner or non-voting.
func (s *Stream) PlanRecovery(answers []protocol.Remains) RecoveryPlan {
	best := slices.MaxFunc(answers, protocol.Remains.Compare)
	plan := RecoveryPlan{Recovery: Recovery{Stream: s.Incarnation, Epoch: s.Epoch, Version: s.ConfigVersion, From: best.Node}, Best: best}
	for _, r := range s.Replicas {
		at := slices.IndexFunc(answers, func(a protocol.Remains) bool { return a.Node == r.Node })
		if at < 0 {
			plan.GivenUp = append(plan.GivenUp, r.Node)
			continue
		}
		a := &answers[at]
		whole := r.Voter && !r.NonVoting && !a.NonVoting && a.Registration == r.Registration
		plan.Complete = plan.Complete || s.paired() && whole && best.DamagedSegments == 0
	}
	return plan
}

// GapsAfterRecovery returns the offset gaps with which a stream continues from a copy that ends at next.
// Consumers may have read beyond an incomplete copy, so new messages skip those offsets. A mirror and a
// restore need no gap, because they copy the lost messages again.
func (s *Stream) GapsAfterRecovery(next chunk.Offset, complete, noGap bool, now chunk.Timestamp) chunk.Holes {
	switch {
	case complete, s.CopiesLostMessages():
		return s.Gaps
	case noGap:
		return s.Gaps.Before(next)
	}
	gaps, _ := s.Gaps.Skip(next, 0, now) // they stay as they are if the offsets are used up
	return gaps
}

// CopiesLostMessages reports whether the stream gets its messages from elsewhere, as a restore and a mirror do.
func (s *Stream) CopiesLostMessages() bool { return s.Restoring() || s.Mirrored() && !s.Mirror.Demoted }

// CompleteAlone tells whether one replica has every confirmed message, if all others are lost.
func (s *Stream) CompleteAlone(own protocol.Remains) bool {
	answers := []protocol.Remains{own}
	return !s.NeedsRecovery(answers) || s.PlanRecovery(answers).Complete
}

// WithGaps returns the state with other offset gaps for some streams. It is no command, because it is
// only for the snapshot with which a stopped node continues alone. It needs Release04.
func (s *State) WithGaps(gaps map[chunk.Incarnation]chunk.Holes) (*State, error) {
	e := &edit{State: *s}
	for old := range s.Streams() {
		if list, changed := gaps[old.Incarnation]; changed {
			stream := *old
			if r := stream.setGaps(list); r != nil {
				return nil, r
			}
			e.putStream(&stream)
		}
	}
	return &e.State, nil
}

// FirstAfterLoss returns where a new log begins if no copy of the old one is left. It follows the bucket's
// parts, so they stay the stream's history. A restore begins again.
func (s *Stream) FirstAfterLoss() chunk.Offset {
	if s.Restoring() {
		return s.Origin.FirstOffset
	}
	return max(s.Origin.FirstOffset, s.Stored.Next)
}

// Recovery continues one stream from one replica.
type Recovery struct {
	Stream chunk.Incarnation `json:"stream"`
	// Epoch and Version are those that the plan has seen.
	Epoch   chunk.Epoch            `json:"epoch"`
	Version protocol.ConfigVersion `json:"version"`
	From    protocol.NodeID        `json:"from"`
	GivenUp []protocol.NodeID      `json:"given-up,omitempty"`
	// Gaps, if set, replace those of the stream.
	Gaps *chunk.Holes `json:"holes,omitempty"`
	// FirstOffset, if set, is where a new log begins; see FirstAfterLoss.
	FirstOffset chunk.Offset `json:"first-offset,omitempty"`
	// Empty means that the replica has nothing, so a saved stream gets the bucket's stored offsets.
	Empty bool `json:"empty,omitempty" since:"6"`
}

// RecoverStreams continues many streams independently. The chosen replica becomes the only voter of a new
// epoch. The replicas in GivenUp are dropped, and the others become learners. All get a new registration,
// so nothing that an earlier leader has said about them counts.
type RecoverStreams struct {
	Streams []Recovery `json:"streams"`
}

func (*RecoverStreams) kind() string { return "streams.recover" }

func (c *RecoverStreams) apply(e *edit) []Outcome {
	out := make([]Outcome, len(c.Streams))
	for i, x := range c.Streams {
		s, _, r := e.modifyReplica(x.Stream, x.From)
		switch {
		case r != nil:
		case x.Epoch != s.Epoch || x.Version != s.ConfigVersion:
			r = refuse(ErrStaleVersion, "stream %q has changed since the recovery was planned", s.Name)
		case slices.Contains(x.GivenUp, x.From):
			r = refuse(ErrBadArgument, "stream %q can't continue from a replica that is given up", s.Name)
		case x.Gaps != nil:
			r = s.setGaps(*x.Gaps)
		}
		if r != nil {
			out[i].Refusal = r
			continue
		}
		var kept []Replica
		for _, old := range s.Replicas {
			if chosen := old.Node == x.From; !slices.Contains(x.GivenUp, old.Node) {
				kept = append(kept, Replica{Node: old.Node, Voter: chosen, Chosen: chosen, NonVoting: true, Registration: protocol.Registration(x.Version + 1)})
			}
		}
		e.fork(s)
		s.continueWith(kept, x.From)
		s.Recovered = s.Epoch
		s.Origin.FirstOffset = max(s.Origin.FirstOffset, x.FirstOffset)
		if x.Empty && !s.Restoring() {
			s.Origin.AdoptedNext = 0
			s.Origin.AwaitsOffsets = s.Saved() && !s.Mirrored()
		}
		e.putStream(s)
		out[i].Epoch = s.Epoch
	}
	return out
}

// continueWith starts an epoch with replicas whose only voter is on a node.
func (s *Stream) continueWith(replicas []Replica, voter protocol.NodeID) {
	s.Replicas = replicas
	s.unsettle()
	s.Epoch++
	s.Leader = Leader{}
	s.Preferred = voter
	s.Target = ""
	s.Pinned = ""
}

// CanReplaceDisk says why a member can't come back with another data directory, or returns nil. It
// refuses if the member is some stream's only voter and not all nodes run release 0.4. The catalog
// then can't record that the disk was replaced, so an outdated log on it could become the leader.
func (s *State) CanReplaceDisk(node protocol.NodeID) error {
	if s.Agreed() >= Release04 {
		return nil
	}
	for stream := range s.Streams() {
		if slices.Equal(stream.Voters(), []protocol.NodeID{node}) {
			return refuse(ErrUnsafe, "%q comes with another data directory, and had the only replica of %q; "+
				"bring its old data directory back, or delete the streams that were only there", node, stream.Name)
		}
	}
	return nil
}
