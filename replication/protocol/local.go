package protocol

import "github.com/millrace/millrace/segstore/chunk"

// Limits bound what a replica queues. Zero fields take the defaults.
type Limits struct {
	// UncommittedBytes bounds the bytes that a leader appends beyond its commit (rule B7 in
	// replication/PROTOCOL.md).
	UncommittedBytes int64
	// WindowBytes and WindowChunks bound what is sent to one follower and not
	// acked by it. A follower that catches up gets more bytes; see Leader.windowBytes.
	WindowBytes  int64
	WindowChunks int
	// Queries bounds the sequence queries that wait.
	Queries int
	// RetryAfter is when a leader repeats an unanswered proposal, or restarts a session that is
	// not established.
	RetryAfter Tick
	// TransferAfter is the timeout of a whole handover.
	TransferAfter Tick
	// HoldAfter is how long publishers are held for a target that does not reach the tail.
	HoldAfter Tick
	// PendingEvery is the shortest time between two frames of stored offsets to one follower.
	PendingEvery Tick
	// CommitDelay bounds how long a commit waits for a chunk to carry it (B8).
	CommitDelay Tick
}

func (l Limits) withDefaults() Limits {
	def(&l.UncommittedBytes, 64<<20)
	def(&l.WindowBytes, 8<<20)
	def(&l.WindowChunks, 4096)
	def(&l.Queries, 10_000)
	def(&l.RetryAfter, 1000)
	def(&l.TransferAfter, 5000)
	def(&l.HoldAfter, 1000)
	def(&l.PendingEvery, 20)
	def(&l.CommitDelay, 5)
	return l
}

func def[T comparable](v *T, to T) {
	var zero T
	if *v == zero {
		*v = to
	}
}

// Recovered is the state that a replica finds on disk when it starts. All of it is durable,
// because recovery syncs first.
type Recovered struct {
	Stream  chunk.Incarnation
	Journal Journal
	Lines   []EpochLine
	Start   LogStart
	Tail    chunk.LSN
	Next    chunk.Offset
	Digest  chunk.Digest
	// Commit is the persisted commit. CommitOffset is the offset after its records, or any
	// lower one.
	Commit       chunk.LSN
	CommitOffset chunk.Offset
	// Proof is the highest LSN that compaction has dropped or stripped, which proves that
	// it was committed (C5).
	Proof chunk.LSN
}

// local is the state that both roles share.
type local struct {
	self   NodeID
	run    RunID
	stream chunk.Incarnation
	limits Limits

	// journal applies at once, and synced is what a restart would find. Invariant I2 of
	// integration/INVARIANTS.md: no message relies on a promise before it is in synced.
	journal   Journal
	synced    Journal
	persistID uint64

	config Configuration // the newest known

	// The log. Invariant: start.LSN − 1 <= commit <= tail, durable <= tail.
	table        EpochTable
	start        LogStart
	tail         chunk.LSN
	next         chunk.Offset
	digest       chunk.Digest
	durable      chunk.LSN
	commit       chunk.LSN
	commitOffset chunk.Offset // the offset after the committed records, as far as known
	backlog      backlog

	// A sync requested before a truncation does not cover chunks written after it, so each
	// truncation starts a new generation.
	generation uint64
	syncing    bool
	busy       bool     // a truncation or reset is under way
	resetTo    LogStart // the target of that reset

	startWanted  chunk.LSN // log start that the leader has, or that was inherited
	lastSnapshot chunk.LSN // last chunk of the newest complete snapshot of stored offsets and sequences since the start
}

// tailOf returns an LSN of the log together with its epoch.
func (l *local) tailOf(n chunk.LSN) chunk.Tail {
	return chunk.Tail{Epoch: l.table.At(n), LSN: n}
}

// reach returns the highest LSN that acks and reports may name (A3, B3).
func (l *local) reach() chunk.LSN {
	return l.durable
}

// persist asks the driver to write the journal.
func (l *local) persist(out []Output) []Output {
	l.persistID++
	return append(out, Output{Kind: OutPersist, ID: l.persistID, Journal: l.journal})
}

// promise raises the promise to e (A2).
func (l *local) promise(e chunk.Epoch, out []Output) []Output {
	l.journal.Promise = e
	return l.persist(out)
}

// write records a checked chunk and asks the driver to write it.
func (l *local) write(c *Chunk, out []Output) []Output {
	l.table.add(EpochLine{c.Epoch, c.LSN, c.Offset})
	l.tail = c.LSN
	l.next = c.Next()
	l.digest = c.After
	l.backlog.push(c)
	if c.Type == chunk.Snapshot && c.has(chunk.FlagSnapshotLast) {
		l.lastSnapshot = c.LSN
	}
	return append(out, Output{Kind: OutWrite, LSN: c.LSN, Chunk: *c})
}

// sync asks for a sync if one is needed and none is in flight. The next sync covers chunks
// that are written meanwhile.
func (l *local) sync(out []Output) []Output {
	if l.syncing || l.durable >= l.tail {
		return out
	}
	l.syncing = true
	return append(out, Output{Kind: OutSync, ID: l.generation})
}

// synchronised handles the end of a sync.
func (l *local) synchronised(in *Input, out []Output) []Output {
	if in.ID != l.generation {
		return out
	}
	before := l.persistable()
	l.syncing = false
	l.durable = max(l.durable, min(in.LSN, l.tail))
	return l.sync(l.passed(before, out))
}

// advance moves the known commit up to n; it never moves down (invariant I8 in
// integration/INVARIANTS.md).
func (l *local) advance(n chunk.LSN, out []Output) []Output {
	n = min(n, l.tail)
	if n <= l.commit {
		return out
	}
	before := l.persistable()
	l.commit = n
	if end, ok := l.backlog.release(n); ok {
		l.commitOffset = end
	}
	if n == l.tail {
		l.commitOffset = l.next
	}
	out = append(out, Output{Kind: OutCommit, LSN: n, Offset: l.commitOffset})
	return l.passed(before, out)
}

// passed asks again for a wanted log start once a newer snapshot is committed and durable,
// because the log may start only where such a snapshot follows (E3).
func (l *local) passed(before chunk.LSN, out []Output) []Output {
	if before < l.lastSnapshot && l.lastSnapshot <= l.persistable() {
		return l.wantStart(l.startWanted, out)
	}
	return out
}

// wantStart notes a log start to move to and asks for it.
func (l *local) wantStart(n chunk.LSN, out []Output) []Output {
	l.startWanted = max(l.startWanted, n)
	if l.startWanted <= l.start.LSN {
		return out
	}
	return append(out, Output{Kind: OutLogStart, LSN: l.startWanted})
}

// moved records that retention has moved the log start.
func (l *local) moved(s LogStart, out []Output) []Output {
	if s.LSN <= l.start.LSN {
		return out
	}
	l.start = s
	l.table.retain(s.LSN)
	return l.advance(s.LSN-1, out)
}

// truncate records a finished truncation.
func (l *local) truncate(n chunk.LSN, next chunk.Offset, d chunk.Digest) {
	l.table.truncate(n)
	l.backlog.truncate(n)
	l.tail = n
	l.next = next
	l.digest = d
	l.durable = min(l.durable, n)
	l.commit = min(l.commit, n)
	if l.lastSnapshot > n {
		l.lastSnapshot = 0
	}
	l.generation++
	l.syncing = false
	l.busy = false
}

// restarted records a finished reset, which empties the log and starts it where the leader's
// starts (C4).
func (l *local) restarted(out []Output) []Output {
	s := l.resetTo
	l.truncate(0, 0, 0)
	l.table.reset(s)
	l.start = s
	l.startWanted = s.LSN
	l.tail = s.LSN - 1
	l.durable = s.LSN - 1
	l.next = s.Offset
	l.digest = s.Digest
	l.commitOffset = s.Offset
	l.commit = l.tail
	return append(out, Output{Kind: OutCommit, LSN: l.commit, Offset: l.commitOffset})
}

// persistable returns the commit that the journal, compaction and retention may rely on
// (B5).
func (l *local) persistable() chunk.LSN {
	return min(l.commit, l.durable)
}
