package protocol

import "github.com/millrace/millrace/segstore/chunk"

// stored shares the pending offsets up to a new version. Pending offsets are those that
// clients have stored and that are not in the log yet.
func (l *Leader) stored(now Tick, version uint64, out []Output) []Output {
	l.version = max(l.version, version)
	for i := range l.peers {
		out = l.share(&l.peers[i], now, out)
	}
	return out
}

// share sends pending offsets to a follower (rule F5 in replication/PROTOCOL.md), in order
// with the chunks. It waits until the epoch's first chunk, the barrier, is sent: the
// follower must keep the previous epoch's offsets until it has the barrier that contains
// them.
func (l *Leader) share(p *Progress, now Tick, out []Output) []Output {
	if !l.shareable(p) || p.pendingSet && now-p.pendingAt < l.limits.PendingEvery {
		return out
	}
	m := Message{Kind: MsgPending, First: !p.pendingSet, ID: p.pendingTo}
	p.pendingSet = true
	p.pendingAt = now
	p.pendingTo = l.version
	return l.post(p, m, out)
}

func (l *Leader) shareable(p *Progress) bool {
	return p.phase == phaseStreaming && l.count.First > 0 && p.next > l.count.First &&
		(!p.pendingSet || p.pendingTo < l.version)
}

// query is a client's waiting query for a publisher's last sequence (F3), or a leader's own before it deletes (E5).
type query struct {
	id    uint64
	lsn   chunk.LSN // chunk that applied the sequence
	round uint64    // the first round of checks that begins after the query arrived
	// epochOnly means that the round alone answers the query.
	epochOnly bool
}

// query queues a sequence query. It is answered when its chunk is committed and a majority
// has confirmed, after its arrival, that the epoch is still current.
func (l *Leader) query(in *Input, out []Output) []Output {
	if len(l.queries) >= l.limits.Queries {
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: ReasonBusy, Epoch: l.epoch})
	}
	q := query{id: in.ID, lsn: in.LSN, round: l.round + 1, epochOnly: in.Kind == InConfirm}
	l.queries = append(l.queries, q)
	if !l.asking {
		out = l.ask(out)
	}
	return l.answer(out)
}

// ask begins a round of checks. Only one runs at a time, so many queries share the next.
func (l *Leader) ask(out []Output) []Output {
	l.round++
	l.asking = true
	for i := range l.peers {
		if p := &l.peers[i]; p.phase == phaseStreaming {
			out = l.post(p, Message{Kind: MsgCheck, ID: l.round}, out)
		}
	}
	return out
}

// answer closes a round that a majority has confirmed, and releases the queries that are
// ready.
func (l *Leader) answer(out []Output) []Output {
	if l.asking && l.confirmed() {
		l.asking = false
		l.checked = l.round
	}
	kept := l.queries[:0]
	for _, q := range l.queries {
		if l.answerable(q) {
			out = append(out, Output{Kind: OutAnswer, ID: q.id, LSN: q.lsn})
		} else {
			kept = append(kept, q)
		}
	}
	l.queries = kept
	if !l.asking && len(kept) > 0 && kept[len(kept)-1].round > l.round {
		out = l.ask(out)
		if l.confirmed() {
			return l.answer(out)
		}
	}
	return out
}

func (l *Leader) answerable(q query) bool {
	committed := l.ready && q.lsn <= l.commit
	return q.round <= l.checked && (q.epochOnly || committed)
}

// AnswersAlone reports whether a query for a committed chunk needs no other replica, because the leader is its own majority.
func (l *Leader) AnswersAlone() bool { return l.ready && l.count.Quorum == 1 && l.countsItself() }

// confirmed reports whether a majority of the voters has confirmed the round.
func (l *Leader) confirmed() bool {
	n := 0
	if l.countsItself() {
		n++
	}
	for i := range l.peers {
		p := &l.peers[i]
		if p.phase == phaseStreaming && p.checked >= l.round && l.counts(p.Member, p.nonVoting, p.registration) {
			n++
		}
	}
	return n >= l.count.Quorum
}
