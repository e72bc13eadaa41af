package protocol

import "github.com/millrace/millrace/segstore/chunk"

// followPhase is the state of the session on the follower's side.
type followPhase uint8

const (
	followIdle       followPhase = iota // no session
	followPromising                     // the leader's hello has arrived, and its epoch is being synced to the journal
	followSearching                     // searching for the point where the logs diverge
	followTruncating                    // a truncation or reset is under way
	followStreaming                     // chunks may come
)

func (p followPhase) String() string {
	return [...]string{"idle", "promising", "searching", "cutting", "streaming"}[p]
}

// Follower is the role that copies the log from the leader of the promised epoch, the lowest
// one that this replica still accepts. Replica.Following returns it. All its inputs go
// through Replica.Step.
type Follower struct {
	*local
	phase   followPhase
	leader  NodeID // the leader of epoch, kept after the session to detect a second one (I1)
	epoch   chunk.Epoch
	session SessionID

	search       search
	leaderStart  LogStart
	leaderCommit chunk.LSN // the highest commit received in this session
	first        bool      // the next frame must name the chunk before it
	acked        chunk.LSN // the highest LSN acknowledged in this session
	welcomed     Journal   // the state that the last welcome announced

	stopReason Reason
}

// endSession forgets the session, but remembers the epoch's leader.
func (f *Follower) endSession() {
	f.phase = followIdle
	f.leaderCommit = 0
}

// leave ends the session and tells the leader why, so that a deposed leader steps down at
// once.
func (f *Follower) leave(why Reason, out []Output) []Output {
	if f.phase == followIdle {
		return out
	}
	out = f.post(Message{Kind: MsgRefuse, Reason: why, Promised: f.journal.Promise}, out)
	f.endSession()
	return out
}

func (f *Follower) step(now Tick, in *Input, out []Output) []Output {
	switch in.Kind {
	case InMessage:
		if in.Message.Kind == MsgHello {
			return f.hello(in.Peer, in.Message, out)
		}
		return f.message(in, out)
	case InDisconnected:
		if in.Peer == f.leader {
			f.endSession()
		}
	case InPersisted:
		return f.promised(out)
	case InTruncated, InReset:
		return f.truncationDone(out)
	case InDurable:
		return f.ack(out)
	case InAppend, InQuery, InConfirm, InTransfer:
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: ReasonNotLeader, Epoch: f.journal.Promise})
	}
	return out
}

// hello opens a session, once its epoch is promised and synced (rules A2, B1 in
// replication/PROTOCOL.md).
func (f *Follower) hello(from NodeID, m *Message, out []Output) []Output {
	switch {
	case m.Stream != f.stream:
		return append(out, f.refusal(from, m, ReasonStream))
	case m.Epoch < f.journal.Promise:
		return append(out, f.refusal(from, m, ReasonPromised))
	case f.journal.Registration == Unregistered:
		return append(out, f.refusal(from, m, ReasonNonVoting))
	case m.Epoch == f.epoch && f.leader != "" && from != f.leader:
		f.stopReason = ReasonTwoLeaders
		return out
	case m.Epoch == f.epoch && m.Session <= f.session && f.leader != "":
		return out // a late hello of an older session
	}
	if m.Epoch > f.journal.Promise {
		out = f.promise(m.Epoch, out)
		out = f.leave(ReasonPromised, out)
	}
	f.endSession()
	f.phase = followPromising
	f.leader = from
	f.epoch = m.Epoch
	f.session = m.Session
	return f.promised(out)
}

// refusal rejects a leader's message and tells it this replica's promise.
func (l *local) refusal(to NodeID, m *Message, why Reason) Output {
	return Output{Kind: OutSend, Peer: to, Message: Message{
		Kind: MsgRefuse, Epoch: m.Epoch, Session: m.Session, Reason: why, Promised: l.journal.Promise}}
}

// promised sends the welcome, its answer to hello, once the journal is synced and no earlier session's
// truncation is running. It sends another whenever the registration or the non-voting state changes.
func (f *Follower) promised(out []Output) []Output {
	if f.phase == followIdle || f.busy || f.synced != f.journal {
		return out
	}
	if f.phase > followPromising {
		if f.welcomed.NonVoting != f.journal.NonVoting || f.welcomed.Registration != f.journal.Registration {
			return f.welcome(out)
		}
		return out
	}
	out = f.welcome(out)
	f.search = search{at: f.tailOf(f.tail)}
	f.phase = followSearching
	return f.post(Message{Kind: MsgFind, Tail: f.search.at}, out)
}

func (f *Follower) welcome(out []Output) []Output {
	f.welcomed = f.journal
	return f.post(Message{Kind: MsgWelcome, Run: f.run, Registration: f.journal.Registration, NonVoting: f.journal.NonVoting}, out)
}

func (f *Follower) post(m Message, out []Output) []Output {
	m.Epoch = f.epoch
	m.Session = f.session
	return append(out, Output{Kind: OutSend, Peer: f.leader, Message: m})
}

// message handles any message from a leader except hello.
func (f *Follower) message(in *Input, out []Output) []Output {
	m := in.Message
	if !f.inSession(in.Peer, m) {
		return f.outside(in, out)
	}
	switch m.Kind {
	case MsgFound:
		return f.found(m, out)
	case MsgChunk:
		return f.chunk(m, in.Cleaned, out)
	case MsgPending:
		return f.hold(m, out)
	case MsgCommit:
		return f.committed(m, out)
	case MsgCheck:
		return f.post(Message{Kind: MsgChecked, ID: m.ID}, out)
	}
	return out
}

// inSession reports whether a message is from the current session's leader, in the promised
// epoch.
func (f *Follower) inSession(from NodeID, m *Message) bool {
	return f.phase != followIdle && from == f.leader && m.Epoch == f.epoch && m.Session == f.session && m.Epoch == f.journal.Promise
}

// outside handles a message that does not belong to the current session. It refuses a leadership
// check from an older epoch, so that the deposed leader steps down. It ignores all other messages.
func (f *Follower) outside(in *Input, out []Output) []Output {
	m := in.Message
	switch {
	case m.Epoch < f.journal.Promise && m.Kind == MsgCheck:
		return append(out, f.refusal(in.Peer, m, ReasonPromised))
	}
	return out
}

// chunk takes the next chunk if it continues the log (B2).
func (f *Follower) chunk(m *Message, own *chunk.Cleaned, out []Output) []Output {
	if f.phase != followStreaming {
		return out
	}
	c := &m.Chunk
	afterCompacted := c.LSN > f.tail+1
	if !f.continues(m, afterCompacted) {
		return f.leave(ReasonOrder, out)
	}
	if c.Purge > 0 && !own.Admits(f.next, c.Purge) {
		return f.missedTombstone(m, out)
	}
	f.first = false
	if afterCompacted {
		out = f.skip(m, out)
		if f.stopReason != 0 {
			return out
		}
	}
	out = f.sync(f.write(c, out))
	f.leaderCommit = max(f.leaderCommit, m.Commit)
	return f.advance(f.leaderCommit, out)
}

func (f *Follower) continues(m *Message, afterCompacted bool) bool {
	c := &m.Chunk
	joins := c.Offset == f.next && c.Before == f.digest
	switch {
	case c.LSN <= f.tail, !joins && !c.overlaps(f.next):
		return false
	case (afterCompacted || f.first) && (!m.First || m.Tail != f.tailOf(f.tail)):
		return false
	case afterCompacted != (m.Compacted != nil):
		return false
	}
	return c.Epoch >= f.table.Last() && c.Epoch <= m.Epoch
}

// missedTombstone empties the log, because it may hold a value whose tombstone is gone (C6).
//
// The replica drops committed chunks, and still keeps its vote. That is safe only if the refused chunk is committed. A
// majority without this replica then holds more than it does, and every election includes one of them. Otherwise this
// log may be one of the last majority, so the follower only ends the session, and the leader tries again.
func (f *Follower) missedTombstone(m *Message, out []Output) []Output {
	if m.Commit < m.Chunk.LSN {
		return f.leave(ReasonMissedTombstone, out)
	}
	f.stopReason = ReasonMissedTombstone
	return append(out, Output{Kind: OutEmpty})
}

// skip crosses a compacted range. The missing chunks must be committed, and the message carries their
// epoch table entries and segment boundaries (C5).
func (f *Follower) skip(m *Message, out []Output) []Output {
	end := m.Chunk.LSN - 1
	if m.Commit < end {
		f.stopReason = ReasonCompactedUncommitted
		return out
	}
	for _, l := range m.Compacted.Lines {
		f.table.add(l)
	}
	f.backlog.release(f.tail)
	f.commitOffset = f.next // a compacted range adds no records
	return append(out, Output{Kind: OutSkipCompacted, LSN: end, Chunk: m.Chunk, Compacted: m.Compacted})
}

// committed takes the leader's commit and log start (B5).
func (f *Follower) committed(m *Message, out []Output) []Output {
	if f.phase != followStreaming {
		return out
	}
	f.leaderCommit = max(f.leaderCommit, m.Commit)
	out = f.advance(f.leaderCommit, out)
	if m.Start.LSN > f.startWanted {
		out = f.wantStart(m.Start.LSN, out)
	}
	return out
}

// ack tells the leader what is durable here, by epoch and session (B3).
func (f *Follower) ack(out []Output) []Output {
	if f.phase != followStreaming || f.reach() <= f.acked {
		return out
	}
	f.acked = f.reach()
	return f.post(Message{Kind: MsgAck, LSN: f.reach()}, out)
}

// hold asks the driver to keep the leader's pending offsets in memory (F5).
func (f *Follower) hold(m *Message, out []Output) []Output {
	if f.phase != followStreaming {
		return out
	}
	return append(out, Output{Kind: OutHold, First: m.First, Epoch: m.Epoch})
}

// Opened reports whether the leader of the promised epoch has opened a session,
// perhaps without a chunk yet.
func (f *Follower) Opened() bool { return f.phase != followIdle }
