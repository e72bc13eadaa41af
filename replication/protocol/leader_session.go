package protocol

import "github.com/millrace/millrace/segstore/chunk"

// connected opens a session with a follower that the link reaches.
func (l *Leader) connected(now Tick, n NodeID, out []Output) []Output {
	if p := l.peer(n); p != nil {
		return l.hello(p, now, out)
	}
	return out
}

// hello begins a new session and forgets the acks of the old one (rule B3 in
// replication/PROTOCOL.md).
func (l *Leader) hello(p *Progress, now Tick, out []Output) []Output {
	l.drop(p, phaseHello, now)
	l.sessions++
	p.session = l.sessions
	return l.post(p, Message{Kind: MsgHello, Stream: l.stream, Config: l.adopted.Version}, out)
}

// drop forgets a session.
func (l *Leader) drop(p *Progress, to phase, now Tick) {
	flight := p.flight
	flight.reset()
	*p = Progress{Member: p.Member, session: p.session, phase: to, since: now, flight: flight}
}

// message handles a follower's message. It ignores other epochs and sessions.
func (l *Leader) message(now Tick, in *Input, out []Output) []Output {
	m := in.Message
	p := l.peer(in.Peer)
	switch {
	case m.Epoch < l.epoch && m.Kind == MsgCheck:
		return append(out, l.refusal(in.Peer, m, ReasonPromised)) // the sender does not know yet that it is deposed
	case p == nil:
		return out
	case m.Epoch != l.epoch || m.Session != p.session:
		return out
	}
	switch m.Kind {
	case MsgWelcome:
		return l.welcomed(p, m, now, out)
	case MsgFind:
		if p.phase == phaseSearching {
			le, end := l.table.End(m.Tail.Epoch, l.tail)
			return l.post(p, Message{Kind: MsgFound, Tail: chunk.Tail{Epoch: le, LSN: end}, Start: l.start}, out)
		}
	case MsgJoined:
		return l.joined(p, m.LSN, now, out)
	case MsgAck:
		if p.phase == phaseStreaming {
			p.noReaders = m.NoReaders
			return l.tell(now, l.acknowledged(p, m.LSN, now, out))
		}
	case MsgChecked:
		p.checked = max(p.checked, m.ID)
		return l.answer(out)
	case MsgRefuse:
		l.superseded = m.Promised > l.epoch
		l.drop(p, phaseRefused, now)
		return l.recount(now, out)
	}
	return out
}

// welcomed records that the follower has promised to refuse lower epochs, or that it is no longer
// non-voting. It ignores a follower that has restarted since the session began.
func (l *Leader) welcomed(p *Progress, m *Message, now Tick, out []Output) []Output {
	switch {
	case p.phase == phaseHello:
		p.phase = phaseSearching
		p.since = now
	case p.phase < phaseHello || p.run != m.Run:
		return out
	case m.Registration > p.registration:
		// The replica may have been removed meanwhile, and a link drops the acks of such a node.
		return l.hello(p, now, out)
	}
	p.run = m.Run
	p.registration = m.Registration
	p.nonVoting = m.NonVoting
	return l.recount(now, out)
}

// joined starts streaming after the divergence search has found both logs equal up to n.
func (l *Leader) joined(p *Progress, n chunk.LSN, now Tick, out []Output) []Output {
	if p.phase != phaseSearching {
		return out
	}
	if n > l.tail || n+1 < l.start.LSN {
		return l.hello(p, now, out) // retention moved meanwhile
	}
	p.phase = phaseStreaming
	p.since = now
	p.next = n + 1
	p.first = true
	out = l.sendCommit(p, now, out)
	out = l.pump(p, now, out)
	out = l.share(p, now, out)
	if l.asking {
		out = l.post(p, Message{Kind: MsgCheck, ID: l.round}, out)
	}
	return l.recount(now, out)
}

// acknowledged records that the follower's log is durable up to n.
func (l *Leader) acknowledged(p *Progress, n chunk.LSN, now Tick, out []Output) []Output {
	if n <= p.acked || p.phase == phaseStreaming && n >= p.next {
		return out
	}
	p.acked = n
	p.flight.release(n)
	out = l.recount(now, out)
	return l.pump(p, now, out)
}

// pump asks for chunks to be read for a follower that lags and has space in its window.
func (l *Leader) pump(p *Progress, now Tick, out []Output) []Output {
	switch {
	case p.phase != phaseStreaming || p.reading || p.next > l.tail || l.windowFull(p):
		return out
	case p.next < l.start.LSN:
		return l.hello(p, now, out) // retention has deleted the next chunk (C4)
	}
	p.reading = true
	p.readFrom = p.next
	return append(out, Output{Kind: OutRead, Peer: p.Member.Node, ID: uint64(p.session), LSN: p.next, Limit: l.tail,
		Bytes: l.windowBytes(p) - p.flight.bytes})
}

// windowBytes bounds the bytes that a follower has been sent and has not acked (B7).
//
// A follower takes one window for each of its syncs. At full load the log grows by the window of
// the fastest follower in that time, so an equal window would never let a slower one catch up. A
// follower whose next chunk is already committed therefore gets half as much again. Much more
// would overflow the link's queue for the stream.
func (l *Leader) windowBytes(p *Progress) int64 {
	if p.next <= l.commit {
		return l.limits.WindowBytes * 3 / 2
	}
	return l.limits.WindowBytes
}

func (l *Leader) windowFull(p *Progress) bool {
	return p.flight.full(l.windowBytes(p), l.limits.WindowChunks)
}

// read sends one chunk that was read. LSNs missing before it were compacted away, and make a compacted range.
func (l *Leader) read(now Tick, in *Input, out []Output) []Output {
	p := l.peer(in.Peer)
	c := &in.Chunk
	if p == nil || !p.reading || in.ID != uint64(p.session) || c.LSN < p.next {
		return out
	}
	var compacted *CompactedRange
	if c.LSN > p.next {
		if c.LSN-1 > l.commit {
			l.stopReason = ReasonCompactedUncommitted
			return out
		}
		compacted = &CompactedRange{Lines: l.table.Between(p.next-1, c.LSN), Segments: in.Segments}
	}
	return l.send(p, c, compacted, now, out)
}

// readEnd ends a read. A read without any chunk has failed and ends the session.
func (l *Leader) readEnd(now Tick, in *Input, out []Output) []Output {
	p := l.peer(in.Peer)
	if p == nil || !p.reading || in.ID != uint64(p.session) {
		return out
	}
	p.reading = false
	if p.next == p.readFrom {
		l.drop(p, phaseRefused, now)
		return l.recount(now, out)
	}
	return l.pump(p, now, out)
}

// send sends one chunk. The first of a session and each after a compacted range names the chunk before it (B2).
func (l *Leader) send(p *Progress, c *Chunk, compacted *CompactedRange, now Tick, out []Output) []Output {
	out = append(out, Output{Kind: OutSend, Peer: p.Member.Node, LSN: c.LSN})
	m := &out[len(out)-1].Message
	m.Kind = MsgChunk
	m.Epoch = l.epoch
	m.Session = p.session
	m.Chunk = *c
	m.Compacted = compacted
	m.Commit = l.commit
	if p.first || compacted != nil {
		m.First = true
		m.Tail = l.tailOf(p.next - 1)
		p.first = false
	}
	p.commitSent = l.commit
	p.commitAt = now
	p.next = c.LSN + 1
	p.flight.add(c)
	if !p.pendingSet {
		return l.share(p, now, out)
	}
	return out
}

// tick restarts sessions that are not established, and repeats unanswered proposals. It also sends
// pending offsets and commits that are due.
func (l *Leader) tick(now Tick, out []Output) []Output {
	for i := range l.peers {
		p := &l.peers[i]
		switch {
		case p.phase == phaseDown:
		case !p.established():
			if now-p.since >= l.limits.RetryAfter {
				out = l.hello(p, now, out)
			}
		default:
			out = l.share(p, now, out)
			out = l.pump(p, now, out)
			if p.proposed && now-p.proposedAt >= l.limits.RetryAfter {
				p.proposed = false
			}
		}
	}
	return l.tell(now, l.recount(now, out))
}

// deadline is the next moment at which tick has something to do.
func (l *Leader) deadline() (Tick, bool) {
	var at Tick
	any := false
	note := func(t Tick) {
		if !any || t < at {
			at = t
			any = true
		}
	}
	for i := range l.peers {
		p := &l.peers[i]
		switch {
		case p.phase == phaseDown:
		case !p.established():
			note(p.since + l.limits.RetryAfter)
		default:
			if l.shareable(p) {
				note(p.pendingAt + l.limits.PendingEvery)
			}
			if p.commitSent < l.commit {
				note(p.commitDue(l.limits.CommitDelay))
			}
			if p.proposed {
				note(p.proposedAt + l.limits.RetryAfter)
			}
		}
	}
	if l.transfer.on {
		note(l.transfer.since + l.limits.TransferAfter)
		if l.transfer.held && !l.transfer.told {
			note(l.transfer.heldSince + l.limits.HoldAfter)
		}
	}
	return at, any
}
