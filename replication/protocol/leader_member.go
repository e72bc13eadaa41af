package protocol

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// adopt switches to a newer configuration (rule D3 in replication/PROTOCOL.md). Members that
// stay keep their sessions.
func (l *Leader) adopt(now Tick, c Configuration, out []Output) []Output {
	if c.Version < l.adopted.Version || c.Version == l.adopted.Version && l.adopted.Members != nil {
		return out
	}
	l.adopted = c
	l.settled = false
	l.me, l.isMember = c.Find(l.self)
	l.count.Quorum = c.Quorum()
	l.peers = slices.DeleteFunc(l.peers, func(p Progress) bool {
		_, ok := c.Find(p.Member.Node)
		return !ok
	})
	for _, m := range c.Members {
		if m.Node == l.self {
			continue
		}
		if p := l.peer(m.Node); p != nil {
			p.Member = m
			p.proposed = false
			continue
		}
		l.peers = append(l.peers, Progress{Member: m})
		out = append(out, Output{Kind: OutConnect, Peer: m.Node})
	}
	return l.recount(now, out)
}

// proposeChanges tells the metadata when the configuration is settled (D3), and asks it to
// let replicas count that have caught up (D2). Settled means that the leader's first chunk,
// the barrier, is committed, and that a majority of the voters holds the commit durably.
// Only then may the voters change again.
func (l *Leader) proposeChanges(now Tick, out []Output) []Output {
	if !l.settled && l.ready && l.count.Held() >= l.commit {
		l.settled = true
		out = append(out, l.proposal(ProposeSettled, Member{Node: l.self}))
		if !l.isMember || l.me.Learner {
			out = l.leave(now, out)
		}
	}
	for i := range l.peers {
		p := &l.peers[i]
		if p.proposed || !l.caughtUp(p) || p.registration != p.Member.Registration {
			continue
		}
		switch {
		case p.Member.Learner:
			out = append(out, l.proposal(ProposePromote, p.Member))
		case p.Member.NonVoting:
			out = append(out, l.proposal(ProposeClear, p.Member))
		default:
			continue
		}
		p.proposed = true
		p.proposedAt = now
	}
	return out
}

func (l *Leader) proposal(k ProposalKind, m Member) Output {
	return Output{Kind: OutPropose, Proposal: Proposal{
		Kind: k, Node: m.Node, Epoch: l.epoch, Config: l.adopted.Version, Registration: m.Registration}}
}

// caughtUp reports whether the replica has acknowledged the barrier and the commit in this session
// (D2). A learner must also wait until the barrier is committed. A voter need not, because the
// barrier may be unable to reach a majority until this voter counts again.
func (l *Leader) caughtUp(p *Progress) bool {
	barrier := l.ready || !p.Member.Learner && l.count.First > 0 && p.acked >= l.count.First
	return p.phase == phaseStreaming && barrier && p.acked >= l.commit
}

// transfer is a handover in progress (D4). advanceHandover explains its stages.
type transfer struct {
	on          bool
	target      NodeID
	id          uint64
	since       Tick
	tailAtStart chunk.LSN
	// These become true in this order, and stay true until the handover ends.
	held      bool // publishers and offset stores have been held since heldSince
	flushed   bool // all that the leader took before is in its log
	told      bool // the handover was reported as complete, so an election may begin
	heldSince Tick
}

// handOver starts a handover. The leader waits for the target to catch up, holds
// publishers, flushes stored offsets, and waits for the target again.
func (l *Leader) handOver(now Tick, in *Input, out []Output) []Output {
	why := Reason(0)
	target := in.Peer
	if target == "" {
		target = l.successor()
	}
	switch p := l.peer(target); {
	case l.transfer.on || !l.ready:
		why = ReasonBusy
	case p == nil || p.phase != phaseStreaming || !l.counts(p.Member, p.nonVoting, p.registration):
		why = ReasonTarget
	}
	if why != 0 {
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: why, Epoch: l.epoch})
	}
	l.transfer = transfer{on: true, target: target, id: in.ID, since: now, tailAtStart: l.tail}
	return l.advanceHandover(now, out)
}

// leave starts a handover because this node is no longer a voter in the settled configuration. If
// the handover can't start or fails, the leader tries again when it next recomputes the commit.
func (l *Leader) leave(now Tick, out []Output) []Output {
	if l.transfer.on || !l.ready || l.successor() == "" {
		return out
	}
	return l.handOver(now, &Input{Kind: InTransfer}, out)
}

// successor returns the voting follower with the highest ack, or the first of several.
func (l *Leader) successor() NodeID {
	var best NodeID
	var far chunk.LSN
	for i := range l.peers {
		p := &l.peers[i]
		if p.phase == phaseStreaming && l.counts(p.Member, p.nonVoting, p.registration) && (best == "" || p.acked > far) {
			best = p.Member.Node
			far = p.acked
		}
	}
	return best
}

// flushed notes that the driver, the code that performs the outputs, has carried out OutFlush. The
// flush counts only while publishers are held. Otherwise it was for an abandoned handover.
func (l *Leader) flushed(now Tick, out []Output) []Output {
	l.transfer.flushed = l.transfer.held
	return l.advanceHandover(now, out)
}

// advanceHandover moves a handover on or times it out.
//
// A handover ends in an ordinary election. The highest durable tail wins it, and the target is
// preferred only among equals. So the target needs the whole log, and the log must stop growing:
//
//	stage    begins when                              and then
//	on       the handover is requested                publishing goes on
//	held     the target has acked tailAtStart         publishers and stores wait; OutFlush
//	flushed  the driver has appended what it had in   the log has all that the leader took
//	         memory: messages and stored offsets
//	told     the tail is committed, and the target    OutTransfer asks for the election
//	         has acked it
//
// Holding publishers from the start would stall them for as long as a slow target needs to catch
// up. The flush follows the hold, because otherwise new offsets could arrive after it and be lost
// with this leader's memory. The wait for the commit lets the leader confirm all that it has taken.
//
// Publishers stay held after told, until the election deposes this leader. HoldAfter limits only
// the wait for the target, because a new chunk after told could make the target lose the election.
// If no election comes, TransferAfter ends the handover, counted from the request.
func (l *Leader) advanceHandover(now Tick, out []Output) []Output {
	t := &l.transfer
	if !t.on {
		noLongerVoter := !l.isMember || l.me.Learner
		if l.settled && noLongerVoter {
			return l.leave(now, out)
		}
		return out
	}
	p := l.peer(t.target)
	streaming := p != nil && p.phase == phaseStreaming
	if !t.held && streaming && p.acked >= t.tailAtStart {
		t.held = true
		t.heldSince = now
		out = append(out, Output{Kind: OutFlush, Peer: t.target, ID: t.id})
	}
	targetHasAll := streaming && p.acked == l.tail
	if t.flushed && !t.told && l.commit == l.tail && targetHasAll {
		t.told = true
		out = append(out, Output{Kind: OutTransfer, Peer: t.target, ID: t.id, Epoch: l.epoch, LSN: l.tail})
	}
	timedOut := now-t.since >= l.limits.TransferAfter
	heldTooLong := t.held && !t.told && now-t.heldSince >= l.limits.HoldAfter
	if timedOut || heldTooLong {
		return l.abandonHandover(out)
	}
	return out
}

func (l *Leader) abandonHandover(out []Output) []Output {
	t := l.transfer
	l.transfer = transfer{}
	return append(out, Output{Kind: OutTransferFailed, Peer: t.target, ID: t.id, Epoch: l.epoch})
}

// reassigned handles an assignment of the epoch that this replica already leads. A new coordinator
// repeats every assignment, and won't finish the handovers that its predecessor began. So the
// leader cancels a running handover, which would otherwise block publishers until it times out
// (D4). If it has already reported the handover as complete, it answers that it no longer leads.
func (l *Leader) reassigned(out []Output) (Reason, []Output) {
	switch {
	case l.transfer.told:
		return ReasonNotLeader, out
	case l.transfer.on:
		out = l.abandonHandover(out)
	}
	return ReasonLeads, out
}
