package protocol

import "github.com/millrace/millrace/segstore/chunk"

// MessageKind says what one replica tells another.
type MessageKind uint8

// Each message carries Epoch and Session, and the fields named below. Messages of a session
// arrive in order.
const (
	_ MessageKind = iota

	// From the leader.

	// MsgHello opens a session: Stream, Config.
	MsgHello
	// MsgFound answers MsgFind: Tail is the leader's largest epoch at or below
	// the one asked for and its last LSN; Start is where its log begins.
	MsgFound
	// MsgChunk carries Chunk and Commit, with the chunk's bytes as payload. A session's first chunk, and one
	// after a CompactedRange, also sets First and names the previous chunk in Tail.
	MsgChunk
	// MsgPending carries, as payload, the leader's pending offsets with a version above ID. If First is set,
	// they replace all that the follower holds.
	MsgPending
	// MsgCommit moves commit and log start: Commit, Start.LSN.
	MsgCommit
	// MsgCheck asks whether the epoch is still current: ID.
	MsgCheck

	// From a follower.

	// MsgWelcome answers MsgHello once the follower has durably promised to refuse lower epochs:
	// Run, Registration, NonVoting.
	MsgWelcome
	// MsgFind asks for the next step of the search for the point where the logs diverge: Tail.
	MsgFind
	// MsgJoined ends the search: LSN is the last chunk that both share.
	MsgJoined
	// MsgAck: everything up to LSN is durable here. The driver sets NoReaders if no reader waits
	// for this replica's commit (rule B8 in replication/PROTOCOL.md).
	MsgAck
	// MsgChecked: the epoch was current when the check ID arrived.
	MsgChecked
	// MsgRefuse ends the session: Promised, Reason.
	MsgRefuse
)

func (k MessageKind) String() string {
	return [...]string{"none", "hello", "found", "chunk", "pending", "commit", "check",
		"welcome", "find", "joined", "ack", "checked", "refuse"}[k]
}

// Message is one message between replicas. One flat struct serves all kinds, to avoid
// allocations.
type Message struct {
	Kind      MessageKind
	First     bool
	NonVoting bool
	NoReaders bool
	Reason    Reason
	Epoch     chunk.Epoch
	Session   SessionID
	LSN       chunk.LSN
	Commit    chunk.LSN
	Tail      chunk.Tail
	ID        uint64
	Chunk     Chunk
	Compacted *CompactedRange

	Start        LogStart
	Stream       chunk.Incarnation
	Run          RunID
	Registration Registration
	Config       ConfigVersion
	Promised     chunk.Epoch
}
