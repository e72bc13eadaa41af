package protocol

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// DecisionKind is the outcome of an election.
type DecisionKind uint8

const (
	// Wait: too few voters have reported; ask again when more have.
	Wait DecisionKind = iota
	// Elected: Node becomes the leader, provided that its report is still true.
	Elected
	// Lost: every voter has reported, but too many have lost data and are non-voting. An
	// operator must decide (rule A9 in replication/PROTOCOL.md).
	Lost
)

func (k DecisionKind) String() string { return [...]string{"wait", "elected", "lost"}[k] }

// Decision is the result of SelectLeader.
type Decision struct {
	Kind DecisionKind
	// These four describe the winner.
	Node        NodeID
	Run         RunID
	Tail        chunk.Tail // the winner's durable tail
	Inheritance Inheritance
	// Wait: voters that have not reported, in the configuration's order.
	Missing []NodeID
	// After Wait or Lost, Mark is how far a damaged replica's log was durable, and Tail is the
	// highest undamaged tail. The difference shows an operator what may be lost. Mark never
	// affects the decision.
	Mark chunk.Tail
}

// SelectLeader chooses the leader of an epoch from the replicas' reports of their logs. The
// highest durable tail wins (A4, A7). Reports of other epochs, of learners and of nodes
// outside the configuration are ignored; a second report of a node replaces the first. Among
// equal tails the first of prefer wins, then the first in the configuration's order.
//
// A voter that is marked NonVoting cannot win or vote, but a majority is still counted over all
// voters. Every majority that committed a chunk therefore shares a voter with the electing
// majority, and that voter still has the chunk. A chunk that only damaged replicas held was never
// committed.
//
// Two voters are paired if the metadata knows that each has all committed chunks, unless it
// is non-voting. One of them is then enough, once the other has reported that it does not
// count (A8).
func SelectLeader(epoch chunk.Epoch, reports []Report, c Configuration, prefer ...NodeID) Decision {
	var d Decision
	var best *Report
	clean := 0
	for _, m := range c.Members {
		if m.Learner {
			continue
		}
		r := reportOf(reports, m.Node, epoch)
		if r == nil {
			d.Missing = append(d.Missing, m.Node)
			continue
		}
		d.Inheritance.LogStart = max(d.Inheritance.LogStart, r.LogStart)
		if len(r.Pending) > 0 {
			d.Inheritance.Pending = append(d.Inheritance.Pending, r.Pending)
		}
		if r.Damaged && r.Mark.Compare(d.Mark) > 0 {
			d.Mark = r.Mark
		}
		if !counts(r, m, c) {
			continue
		}
		clean++
		if best == nil || better(r, best, prefer) {
			best = r
		}
	}
	if best != nil {
		d.Tail = best.Tail
	}
	switch {
	case clean >= c.Quorum(), c.Paired && clean == 1 && len(d.Missing) == 0:
		d.Kind = Elected
		d.Node = best.Node
		d.Run = best.Run
		d.Mark = chunk.Tail{}
	case len(d.Missing) > 0:
		d.Kind = Wait
	default:
		d.Kind = Lost
	}
	return d
}

// counts reports whether neither the replica nor the metadata has marked it as non-voting. A sole
// voter that lost only its journal still counts, because nobody else could lead. One whose log is
// gone or damaged does not.
func counts(r *Report, m Member, c Configuration) bool {
	if r.Damaged {
		return false
	}
	if c.Voters() == 1 {
		return !r.NonVoting || r.Tail.LSN > 0
	}
	return !r.NonVoting && m.Counts() && r.Registration == m.Registration
}

// reportOf is the last report of a node for an epoch.
func reportOf(reports []Report, n NodeID, e chunk.Epoch) *Report {
	for i := len(reports) - 1; i >= 0; i-- {
		if reports[i].Node == n && reports[i].Epoch == e {
			return &reports[i]
		}
	}
	return nil
}

// better reports whether r beats best: by the higher durable tail, then by preference. In a
// tie, best stays.
func better(r, best *Report, prefer []NodeID) bool {
	if c := r.Tail.Compare(best.Tail); c != 0 {
		return c > 0
	}
	return rank(prefer, r.Node) < rank(prefer, best.Node)
}

func rank(prefer []NodeID, n NodeID) int {
	if i := slices.Index(prefer, n); i >= 0 {
		return i
	}
	return len(prefer)
}
