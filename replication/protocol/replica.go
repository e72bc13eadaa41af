package protocol

import (
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// Role is what a replica does now.
type Role uint8

const (
	// Following: the replica copies the leader of its promised epoch, if there is one.
	Following Role = iota
	// Leading: it appends.
	Leading
	// Stopped: a violated invariant or a storage failure has ended this run, the life of one
	// Replica value.
	Stopped
)

func (r Role) String() string { return [...]string{"following", "leading", "stopped"}[r] }

// Replica is one copy of a stream: the part that both roles share, and the
// role. One goroutine at a time may call it.
type Replica struct {
	local
	role     Role
	leader   Leader
	follower Follower

	fence    fence
	reported Report // this run's last report; Epoch is 0 if none is valid
	// spent is the highest registration that the replica may have had before it lost data. The journal does
	// not keep it, so a new run takes it from its first configuration.
	spent Registration
}

// fence is an election's request to promise an epoch, while it waits for the replica's
// report.
type fence struct {
	open  bool
	epoch chunk.Epoch
	id    uint64
}

// New makes a replica that has just started. The run id must be new.
func New(self NodeID, run RunID, limits Limits, from Recovered) (*Replica, error) {
	table, err := NewEpochTable(from.Lines)
	if err != nil {
		return nil, err
	}
	if from.Start.LSN == 0 {
		from.Start.LSN = 1
	}
	if from.Tail < from.Start.LSN-1 || table.At(from.Tail) != table.Last() {
		return nil, fmt.Errorf("tail %d under log start %d and epoch lines to %d: %w", from.Tail, from.Start.LSN, table.Last(), ErrRecovered)
	}
	r := &Replica{local: local{
		self: self, run: run, stream: from.Stream, limits: limits.withDefaults(),
		journal: from.Journal, synced: from.Journal,
		table: table, start: from.Start, startWanted: from.Start.LSN,
		tail: from.Tail, durable: from.Tail, next: from.Next, digest: from.Digest,
		commit: from.Commit, commitOffset: from.CommitOffset,
	}}
	r.commit = max(r.commit, from.Proof, from.Start.LSN-1)
	if r.commit > r.tail {
		// Chunks that were known to be committed are not there: damage (rule A7 in
		// replication/PROTOCOL.md).
		mark := chunk.Tail{Epoch: table.Last(), LSN: r.commit}
		r.commit = r.tail
		r.setNonVoting(mark)
		r.synced = r.journal
	}
	if r.commit == r.tail {
		r.commitOffset = r.next
	}
	r.leader.local = &r.local
	r.follower.local = &r.local
	return r, nil
}

// Step handles one input and appends the resulting actions to out. now must never decrease.
func (r *Replica) Step(now Tick, in Input, out []Output) []Output {
	if r.role == Stopped {
		return r.stoppedStep(&in, out)
	}
	switch in.Kind {
	case InFence:
		return r.fenced(&in, out)
	case InAssign:
		return r.assigned(now, &in, out)
	case InConfig:
		out = r.configured(in.Config, out)
	case InRegistered:
		return r.registered(&in, out)
	case InPersisted:
		if in.ID == r.persistID {
			r.synced = r.journal
		}
		out = r.report(out)
	case InDurable:
		out = r.synchronised(&in, out)
	case InTruncated:
		r.truncate(in.LSN, in.Offset, in.Digest)
		out = r.report(out)
	case InReset:
		out = r.report(r.restarted(out))
	case InLogStart:
		out = r.moved(*in.Start, out)
	case InDamaged:
		return r.damaged(in.Tail, out)
	case InSalvaged:
		r.journal.Mark = chunk.Tail{}
		return r.persist(out)
	case InFailed:
		return r.stop(ReasonStorage, out)
	case InClosed:
		return r.follower.leave(ReasonStoppedRun, out)
	case InMessage:
		if in.Message.Kind == MsgHello && r.role == Leading {
			return r.challenged(now, &in, out)
		}
	}
	return r.roleStep(now, &in, out)
}

// roleStep passes an input to the current role, and steps down or stops if the role asks
// for it.
func (r *Replica) roleStep(now Tick, in *Input, out []Output) []Output {
	var why Reason
	if r.role == Leading {
		out = r.leader.step(now, in, out)
		if r.leader.superseded {
			return r.stepDown(out)
		}
		why = r.leader.stopReason
	} else {
		out = r.follower.step(now, in, out)
		why = r.follower.stopReason
	}
	if why != 0 {
		return r.stop(why, out)
	}
	return out
}

// stepDown turns a leader into a follower.
func (r *Replica) stepDown(out []Output) []Output {
	if r.role != Leading {
		return out
	}
	r.role = Following
	out = r.leader.end(out)
	return append(out, Output{Kind: OutDeposed, Epoch: r.leader.epoch})
}

// stop ends this run and leaves the log untouched.
func (r *Replica) stop(why Reason, out []Output) []Output {
	out = r.follower.leave(why, r.stepDown(out))
	r.role = Stopped
	return append(out, Output{Kind: OutStopped, Reason: why})
}

func (r *Replica) stoppedStep(in *Input, out []Output) []Output {
	switch in.Kind {
	case InFence, InAssign, InAppend, InQuery, InConfirm, InTransfer:
		return append(out, Output{Kind: OutRefuse, ID: in.ID, Reason: ReasonStoppedRun, Epoch: r.journal.Promise})
	}
	return out
}

// challenged handles another leader's hello that arrives while this replica leads.
func (r *Replica) challenged(now Tick, in *Input, out []Output) []Output {
	switch m := in.Message; {
	case m.Stream != r.stream:
		return append(out, r.refusal(in.Peer, m, ReasonStream))
	case m.Epoch < r.leader.epoch:
		return append(out, r.refusal(in.Peer, m, ReasonPromised))
	case m.Epoch == r.leader.epoch:
		return r.stop(ReasonTwoLeaders, out)
	}
	return r.roleStep(now, in, r.stepDown(out))
}

// Role tells what the replica does now.
func (r *Replica) Role() Role { return r.role }

// Leading returns the Leader, and whether it is the current role.
func (r *Replica) Leading() (*Leader, bool) { return &r.leader, r.role == Leading }

// Following returns the Follower, and whether it is the current role.
func (r *Replica) Following() (*Follower, bool) { return &r.follower, r.role == Following }

// Tail is the last chunk written.
func (r *Replica) Tail() chunk.Tail { return r.tailOf(r.tail) }

// Durable is the last chunk that would survive power loss.
func (r *Replica) Durable() chunk.Tail { return r.tailOf(r.durable) }

// Next is the LSN, the base offset and the digest that the next chunk must
// have.
func (r *Replica) Next() (chunk.LSN, chunk.Offset, chunk.Digest) { return r.tail + 1, r.next, r.digest }

// Commit is the known commit and where its records end; the offset may lag
// behind what an earlier run knew.
func (r *Replica) Commit() (chunk.LSN, chunk.Offset) { return r.commit, r.commitOffset }

// Persistable returns the commit that the journal, compaction and retention may rely on
// (B5).
func (r *Replica) Persistable() chunk.LSN { return r.persistable() }

// CaughtUp reports whether the replica has all that it knows its leader to have committed, including that leader's
// barrier. It is false for a follower without a session.
func (r *Replica) CaughtUp() bool {
	if r.role == Leading {
		return r.leader.ready
	}
	f := &r.follower
	return f.phase == followStreaming && f.leaderCommit > 0 && r.commit >= f.leaderCommit && r.table.At(r.commit) == f.epoch
}

// Promise returns the lowest epoch that this replica still accepts.
func (r *Replica) Promise() chunk.Epoch { return r.journal.Promise }

// NonVoting reports whether the replica's own journal lists it as non-voting.
func (r *Replica) NonVoting() bool { return r.journal.NonVoting }

// Diverged reports whether the run has stopped because its leader lacks chunks that it knows to be
// committed (B6, C4).
func (r *Replica) Diverged() bool {
	return r.follower.stopReason == ReasonTruncateCommitted || r.follower.stopReason == ReasonResetCommitted
}

// Epochs says where each of the log's epochs begins. The caller must not change the result.
func (r *Replica) Epochs() []EpochLine { return r.table.Lines() }

// Confirmable reports whether a message in the chunk at n, or a duplicate of it, may be
// confirmed (F2).
func (r *Replica) Confirmable(n chunk.LSN) bool { return n <= r.commit }

// Deadline returns when Step needs the next InTick, or false if it needs none.
func (r *Replica) Deadline() (Tick, bool) {
	if r.role == Leading {
		return r.leader.deadline()
	}
	return 0, false
}
