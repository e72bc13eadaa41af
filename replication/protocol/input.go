package protocol

import "github.com/millrace/millrace/segstore/chunk"

// InputKind says what happened.
type InputKind uint8

const (
	_ InputKind = iota

	// From the coordinator and the metadata.

	// InFence asks the replica to refuse all epochs below Epoch, and to report the end of its
	// log. ID returns with the report.
	InFence
	// InAssign brings an Assignment, perhaps with an Inheritance; Known tells whether the log's
	// stored offsets and sequences are complete (rule F9 in replication/PROTOCOL.md).
	InAssign
	// InConfig brings the newest Config, to leader and followers alike.
	InConfig
	// InRegistered offers the Registration of a non-voting replica, with the stream's Epoch (D1). It comes
	// before the InConfig that shows it, and may be repeated.
	InRegistered
	// InTransfer asks the leader to hand over to Peer. If Peer is empty, the leader
	// chooses.
	InTransfer

	// From the local disk.

	// InPersisted: the journal holds what OutPersist ID asked for, synced.
	InPersisted
	// InDurable: the sync of OutSync ID ended; all up to LSN is durable.
	InDurable
	// InTruncated: the log was truncated to LSN, durably; Offset is the next one and Digest the
	// running digest.
	InTruncated
	// InReset: the log now begins, empty, at the Start that OutReset named.
	InReset
	// InLogStart: retention moved the log start to Start.
	InLogStart
	// InDamaged: the log was durable up to Tail, but is damaged below it (A7).
	InDamaged
	// InSalvaged: an operator has accepted the loss, and the log ends before the damage (A9).
	InSalvaged
	// InFailed: a write or sync failed; the replica stops until its log is reopened.
	InFailed
	// InClosed: the replica was closed or removed; no input follows.
	InClosed

	// From clients, to the leader.

	// InAppend proposes Chunk as the next one.
	InAppend
	// InFlushed: what OutFlush asked for is appended.
	InFlushed
	// InStored: clients have stored offsets in this epoch that are not in the log yet, up to
	// version ID.
	InStored
	// InQuery asks whether a publisher's sequence, applied by the chunk LSN,
	// may be answered; ID returns with the answer.
	InQuery
	// InConfirm asks only whether a majority still follows this leader. Unlike InQuery, it does not wait for
	// the barrier, which a follower with a full disk may be unable to take (E5).
	InConfirm

	// From other replicas.

	// InConnected and InDisconnected: the link to Peer came or went.
	InConnected
	InDisconnected
	// InMessage brings Message from Peer. If that has a chunk with a purge offset, Cleaned describes the local log.
	InMessage
	// InRead brings a Chunk that was read for Peer after OutRead ID, with Segments if compaction
	// has dropped chunks before it. InReadEnd ends the read. A read without any chunk has
	// failed.
	InRead
	InReadEnd

	// InTick lets time pass; see Replica.Deadline.
	InTick
)

var inputNames = [...]string{"none", "fence", "assign", "config", "registered", "transfer",
	"persisted", "durable", "truncated", "reset", "log-start", "damaged", "salvaged", "failed", "closed", "append", "flushed",
	"stored", "query", "confirm", "connected", "disconnected", "message", "read", "read-end", "tick"}

func (k InputKind) String() string { return inputNames[k] }

// Input is one event. Kind determines which fields are used.
type Input struct {
	Kind   InputKind
	Known  bool
	Peer   NodeID
	Epoch  chunk.Epoch
	LSN    chunk.LSN
	Offset chunk.Offset
	Digest chunk.Digest
	ID     uint64
	Tail   chunk.Tail
	Chunk  Chunk

	Registration Registration
	Assignment   *Assignment
	Inheritance  *Inheritance
	Config       *Configuration
	Start        *LogStart
	Message      *Message
	Cleaned      *chunk.Cleaned
	Segments     []SegmentMark
}
