package protocol

import (
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// Leader is the role that appends to the log, for one epoch. Replica.Leading returns it.
// All its inputs go through Replica.Step.
type Leader struct {
	*local
	epoch    chunk.Epoch
	adopted  Configuration // the configuration that defines majorities (D3)
	me       Member        // the leader's own entry in adopted
	isMember bool          // adopted still has that entry
	peers    []Progress
	// sessions numbers the sessions with all peers in this epoch, so that a peer that is
	// removed and added again never sees a number twice.
	sessions SessionID
	count    Commitment
	streak   streak

	ready   bool // the epoch's first chunk, the barrier, is committed
	settled bool // ready, and a majority of adopted holds the commit durably (D3)

	version  uint64   // the version of the newest stored offset that waits for the log
	transfer transfer // the current handover (D4)
	queries  []query  // the waiting sequence queries (F3)
	round    uint64   // last round of asking the followers whether the epoch is current
	asking   bool     // that round is open
	checked  uint64   // last round that a majority confirmed

	superseded bool   // a higher epoch was promised by a follower
	stopReason Reason // if set, the replica must stop
}

// begin starts leading an epoch. The barrier must be its first chunk (rule A6 in
// replication/PROTOCOL.md).
func (l *Leader) begin(now Tick, a *Assignment, left Inheritance, out []Output) []Output {
	*l = Leader{local: l.local, epoch: a.Epoch, peers: l.peers[:0], queries: l.queries[:0], count: l.count}
	l.count.First = 0
	out = append(out, Output{Kind: OutLead, Epoch: a.Epoch, LSN: l.tail + 1})
	out = l.wantStart(left.LogStart, out)
	return l.adopt(now, a.Replicas, out)
}

// end stops leading and refuses the waiting queries.
func (l *Leader) end(out []Output) []Output {
	for _, q := range l.queries {
		out = append(out, Output{Kind: OutRefuse, ID: q.id, Reason: ReasonNotLeader, Epoch: l.journal.Promise})
	}
	l.queries = l.queries[:0]
	l.peers = l.peers[:0]
	return out
}

func (l *Leader) step(now Tick, in *Input, out []Output) []Output {
	switch in.Kind {
	case InAppend:
		return l.appended(now, in, out)
	case InDurable, InLogStart:
		out = l.recount(now, out)
		return l.tell(now, out)
	case InConfig:
		return l.adopt(now, *in.Config, out)
	case InConnected:
		return l.connected(now, in.Peer, out)
	case InDisconnected:
		if p := l.peer(in.Peer); p != nil {
			l.drop(p, phaseDown, now)
			out = l.recount(now, out)
		}
	case InMessage:
		return l.message(now, in, out)
	case InRead:
		return l.read(now, in, out)
	case InReadEnd:
		return l.readEnd(now, in, out)
	case InStored:
		return l.stored(now, in.ID, out)
	case InQuery, InConfirm:
		return l.query(in, out)
	case InTransfer:
		return l.handOver(now, in, out)
	case InFlushed:
		return l.flushed(now, out)
	case InTick:
		return l.tick(now, out)
	}
	return out
}

// appended accepts the next chunk. It sends the chunk to all followers that are up to date
// before it asks for the local sync, so that the syncs overlap.
func (l *Leader) appended(now Tick, in *Input, out []Output) []Output {
	c := &in.Chunk
	l.check(c)
	if l.count.First == 0 && c.has(chunk.FlagEpochStart) {
		l.count.First = c.LSN
	}
	out = l.write(c, out)
	for i := range l.peers {
		p := &l.peers[i]
		if p.phase != phaseStreaming || p.reading {
			continue
		}
		if p.next == c.LSN && !l.windowFull(p) {
			out = l.send(p, c, nil, now, out)
		} else {
			out = l.pump(p, now, out)
		}
	}
	return l.sync(out)
}

// check panics if a chunk does not continue the log, which is a bug in the driver.
func (l *Leader) check(c *Chunk) {
	barrier := c.has(chunk.FlagEpochStart)
	switch {
	case c.LSN != l.tail+1 || c.Epoch != l.epoch:
		panic(fmt.Sprintf("protocol: chunk %v appended at tail %v in epoch %d", c.Tail(), l.tailOf(l.tail), l.epoch))
	case c.Offset != l.next || c.Before != l.digest:
		panic(fmt.Sprintf("protocol: chunk %v at offset %d, digest %v; the log is at %d, %v", c.Tail(), c.Offset, c.Before, l.next, l.digest))
	case barrier != (l.count.First == 0):
		panic(fmt.Sprintf("protocol: chunk %v: the barrier comes first, and once (A6)", c.Tail()))
	case barrier && (c.Type != chunk.Delta || c.has(chunk.FlagSegmentStart)):
		panic(fmt.Sprintf("protocol: barrier %v: a delta that starts no segment (A6)", c.Tail()))
	}
}

// recount recomputes the commit (B4) and continues everything that waits for it.
func (l *Leader) recount(now Tick, out []Output) []Output {
	l.tally()
	if n := l.count.Committed(); n > l.commit {
		out = l.advance(n, out)
		l.streak.extend(now, l.limits.CommitDelay)
		out = l.tell(now, out)
	}
	if !l.ready && l.count.First > 0 && l.commit >= l.count.First {
		l.ready = true
		out = append(out, Output{Kind: OutReady, Epoch: l.epoch, LSN: l.commit})
	}
	out = l.proposeChanges(now, out)
	out = l.answer(out)
	return l.advanceHandover(now, out)
}

// tally collects the durable LSN of each voter that counts (B3).
func (l *Leader) tally() {
	l.count.Begin()
	if l.countsItself() {
		l.count.Count(l.reach())
	}
	for i := range l.peers {
		p := &l.peers[i]
		if l.counts(p.Member, p.nonVoting, p.registration) && p.phase == phaseStreaming {
			l.count.Count(p.acked)
		}
	}
}

// counts reports whether neither the metadata nor the replica has marked it as non-voting, and both
// agree on its registration, a number that rises when the replica loses data.
func (l *Leader) counts(m Member, nonVoting bool, r Registration) bool {
	return m.Counts() && !nonVoting && r == m.Registration
}

// countsItself reports whether the leader's own log counts towards the quorum. An elected sole
// voter always counts, even if the metadata still lists it as non-voting.
func (l *Leader) countsItself() bool {
	if l.isMember && !l.me.Learner && l.adopted.Voters() == 1 {
		return true
	}
	return l.isMember && l.counts(l.me, l.journal.NonVoting, l.journal.Registration)
}

// post sends a message of p's session.
func (l *Leader) post(p *Progress, m Message, out []Output) []Output {
	m.Epoch = l.epoch
	m.Session = p.session
	return append(out, Output{Kind: OutSend, Peer: p.Member.Node, Message: m})
}

func (l *Leader) peer(n NodeID) *Progress {
	for i := range l.peers {
		if l.peers[i].Member.Node == n {
			return &l.peers[i]
		}
	}
	return nil
}

// Epoch returns the epoch that the replica leads.
func (l *Leader) Epoch() chunk.Epoch { return l.epoch }

// Ready reports whether the barrier is committed.
func (l *Leader) Ready() bool { return l.ready }

// Adopted returns the configuration that defines the leader's majorities.
func (l *Leader) Adopted() Configuration { return l.adopted }

// Peers returns the state of the other replicas. The caller must not change it.
func (l *Leader) Peers() []Progress { return l.peers }

// Accept says what to do with new publishes.
type Accept uint8

const (
	// Take: append them.
	Take Accept = iota
	// Hold: keep them waiting. The barrier is not written yet, a handover is running, or
	// the followers lag (F2, D4).
	Hold
	// Refuse: fail them. No majority is reachable, and the limit of uncommitted bytes is
	// reached (B7).
	Refuse
)

func (a Accept) String() string { return [...]string{"take", "hold", "refuse"}[a] }

// Accept tells what to do with new publishes now.
func (l *Leader) Accept() Accept {
	switch {
	case l.count.First == 0 || l.transfer.held:
		return Hold
	case l.backlog.bytes < l.limits.UncommittedBytes:
		return Take
	case l.InReach():
		return Hold
	}
	return Refuse
}

// InReach reports whether the leader has sessions with a majority of voters that count.
func (l *Leader) InReach() bool {
	l.tally()
	return len(l.count.acks) >= l.count.Quorum
}
