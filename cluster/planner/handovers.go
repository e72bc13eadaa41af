package planner

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication/protocol"
)

// handOver asks the leader to hand over if another node should lead.
func (d *decider) handOver(s *catalog.Stream, p *election) {
	to := d.wanted(s)
	switch {
	case to == "" || d.elections.HandingOver(s):
	case !d.majorityUp(s): // nobody could be elected; the leader may still have a majority
	case p.retry > d.now:
		d.wake(s, p.retry)
	case len(d.elections.handing) >= handoversMax:
		d.wake(s, d.now+deferral)
	default:
		d.steps.Handovers = append(d.steps.Handovers, d.elections.BeginHandover(s, to))
	}
}

// wanted returns the node that should lead instead, or "" if the leader may stay. An
// operator's target comes first. A draining leader moves even while that target is
// unavailable.
func (d *decider) wanted(s *catalog.Stream) protocol.NodeID {
	if s.Target != "" && s.MayLead(s.Target) && d.elections.Present(s.Target) == Up {
		return s.Target
	}
	if r, _ := s.Replica(s.Leader.Node); r.Voter && d.draining(s.Leader.Node) == 0 {
		return "" // a non-voter resigns by itself, but that message may be lost
	}
	for _, id := range d.preference(s) {
		if id != s.Leader.Node && d.draining(id) == 0 && s.MayLead(id) && d.elections.Present(id) == Up {
			return id
		}
	}
	return ""
}
