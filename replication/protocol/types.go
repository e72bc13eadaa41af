package protocol

import (
	"cmp"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// NodeID names a broker process; it is the same for all its streams.
type NodeID string

// RunID is a random number drawn at each start of a replica. It tells a replica that
// restarted since its report from one that did not (rule A5 in replication/PROTOCOL.md).
type RunID uint64

// SessionID numbers a leader's sessions with all its peers, within one epoch.
type SessionID uint64

// ConfigVersion counts the changes of a stream's voters and their flags (D3).
type ConfigVersion uint64

// Registration numbers a replica's entry in the metadata. It increases whenever a new,
// emptied or damaged replica registers (D1). A stream's original replicas have 0.
type Registration uint64

// Unregistered marks a replica that has lost data and has not registered again. It matches
// no entry in the metadata.
const Unregistered = ^Registration(0)

// Tick is the caller's monotonic clock in milliseconds. Only differences
// count, and only for time-outs; no rule depends on it.
type Tick uint64

// Member is one replica as the metadata sees it.
type Member struct {
	Node NodeID
	// A Learner receives chunks but is not a voter.
	Learner bool
	// A voter that is marked NonVoting receives chunks, but its acks and reports do not count until
	// it has caught up and the metadata clears the flag (D2). It still adds to the size of a
	// majority.
	NonVoting bool
	// Registration is the registration that these flags apply to.
	Registration Registration
}

// Counts reports whether the metadata lets this member count.
func (m Member) Counts() bool { return !m.Learner && !m.NonVoting }

// Configuration is a stream's replicas. Values are shared and never changed
// in place.
type Configuration struct {
	Version ConfigVersion
	Members []Member
	// Paired means that there are two voters, and that each one holds every committed chunk unless it
	// is non-voting (A8). Only elections use it.
	Paired bool
}

// Find returns the member of a node.
func (c Configuration) Find(n NodeID) (Member, bool) {
	if i := slices.IndexFunc(c.Members, func(m Member) bool { return m.Node == n }); i >= 0 {
		return c.Members[i], true
	}
	return Member{}, false
}

// Voters is the number of members that are not learners, including those that are marked NonVoting.
func (c Configuration) Voters() int {
	n := 0
	for _, m := range c.Members {
		if !m.Learner {
			n++
		}
	}
	return n
}

// Quorum is the size of a majority of the voters.
func (c Configuration) Quorum() int { return c.Voters()/2 + 1 }

// Assignment makes one replica the leader of one epoch. The metadata raft
// holds at most one for each epoch (A1, A5).
type Assignment struct {
	Stream   chunk.Incarnation
	Epoch    chunk.Epoch
	Node     NodeID
	Run      RunID
	Replicas Configuration
}

// Inheritance is the state that an election's winner gets from the other reports (A6, F5).
// It travels with the assignment, but never through raft. Losing it loses only stored
// offsets that were not in the log yet.
type Inheritance struct {
	// LogStart is the highest first LSN that a reporting replica still holds.
	LogStart chunk.LSN
	// Pending are the reported stored offsets that are not in the log yet, one encoding for each
	// report that has any; the winner's tracking merges them with its own.
	Pending [][]byte
}

// Report is a replica's answer to a fence, the request that begins an election. It describes
// the log after the replica has promised never to follow a lower epoch again (A2, A3).
type Report struct {
	Stream       chunk.Incarnation
	Epoch        chunk.Epoch // the promised epoch
	Node         NodeID
	Run          RunID
	Registration Registration
	Tail         chunk.Tail // the last durable chunk
	Commit       chunk.LSN  // known to be committed
	LogStart     chunk.LSN  // first LSN held
	// NonVoting excludes the replica from majorities, whatever the metadata says.
	NonVoting bool
	// Damaged means that the log was durable up to Mark, but is damaged below it.
	Damaged bool
	Mark    chunk.Tail
	// Pending holds up to 1 MiB of encoded stored offsets that are only in memory. The
	// driver adds them, and the protocol does not read them.
	Pending []byte
}

// Remains is what could be kept of a replica if an operator continued the stream from it
// without a majority (A9).
type Remains struct {
	Report              // without an epoch; Tail ends before any damage that must be truncated
	Next   chunk.Offset // the offset after Tail
	Leads  chunk.Epoch  // the epoch that the replica leads, or 0
	// DamagedSegments counts the unreadable segments that would stay in the log.
	DamagedSegments int
	// Horizon is the highest one of the chunks up to Tail; see chunk.Thin.
	Horizon chunk.Offset `json:",omitzero"`
}

// Consistent reports whether the copy has the last value of every key, as of Next.
func (a Remains) Consistent() bool { return chunk.Cleaned{Horizon: a.Horizon}.Consistent(a.Next) }

// Compare ranks two copies of a stream without a majority, for recoveries and backups alike. It is
// positive if a is better: by the higher tail, then by less damage, then by the lower name.
func (a Remains) Compare(b Remains) int {
	return cmp.Or(a.Tail.Compare(b.Tail), cmp.Compare(b.DamagedSegments, a.DamagedSegments), cmp.Compare(b.Node, a.Node))
}

// LogStart is the position where a log begins, with everything that another replica needs
// to begin there too (C4).
type LogStart struct {
	LSN    chunk.LSN    // of the first chunk held; 1 for a whole log
	Offset chunk.Offset // of the first record at or after LSN
	Line   EpochLine    // of the epoch of LSN − 1; zero for a whole log
	Digest chunk.Digest // running digest before LSN
}
