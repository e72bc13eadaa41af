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

// transfer is a handover in progress (D4). Publishers are held only after the target has
// reached the initial tail, which shows that it keeps up.
type transfer struct {
	on        bool
	target    NodeID
	id        uint64
	since     Tick
	had       chunk.LSN // the tail when the handover began
	held      bool      // publishers have been held since heldSince
	heldSince Tick
	flushed   bool
	told      bool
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
	l.transfer = transfer{on: true, target: target, id: in.ID, since: now, had: l.tail}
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

func (l *Leader) flushed(now Tick, out []Output) []Output {
	l.transfer.flushed = l.transfer.held
	return l.advanceHandover(now, out)
}

// advanceHandover moves a handover on or times it out. It is complete when the whole log is
// committed and durable on the target.
func (l *Leader) advanceHandover(now Tick, out []Output) []Output {
	t := &l.transfer
	if !t.on {
		if l.settled && (!l.isMember || l.me.Learner) {
			return l.leave(now, out)
		}
		return out
	}
	p := l.peer(t.target)
	if !t.held && p != nil && p.phase == phaseStreaming && p.acked >= t.had {
		t.held = true
		t.heldSince = now
		out = append(out, Output{Kind: OutFlush, Peer: t.target, ID: t.id})
	}
	if t.flushed && !t.told && l.commit == l.tail && p != nil && p.phase == phaseStreaming && p.acked == l.tail {
		t.told = true
		out = append(out, Output{Kind: OutTransfer, Peer: t.target, ID: t.id, Epoch: l.epoch, LSN: l.tail})
	}
	if now-t.since >= l.limits.TransferAfter || t.held && !t.told && now-t.heldSince >= l.limits.HoldAfter {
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
