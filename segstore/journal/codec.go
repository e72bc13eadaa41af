package journal

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// NonVotingReason says why a replica receives chunks but counts towards no majority.
type NonVotingReason uint8

const (
	// Voting: the replica counts.
	Voting NonVotingReason = iota
	// NonVotingLearner: new here; it has not caught up yet (rule D1 in replication/PROTOCOL.md).
	NonVotingLearner
	// NonVotingJournalLost: the node's journal was lost or damaged, and with it the
	// replica's promise.
	NonVotingJournalLost
	// NonVotingDamaged: corrupt or missing data leaves the end of the log, or its stored offsets
	// and sequences, in doubt (A7).
	NonVotingDamaged
)

func (a NonVotingReason) String() string {
	switch a {
	case Voting:
		return "not aside"
	case NonVotingLearner:
		return "learner"
	case NonVotingJournalLost:
		return "journal lost"
	case NonVotingDamaged:
		return "damaged"
	}
	return fmt.Sprintf("aside %d", uint8(a))
}

// StreamState is what a replica must remember apart from its chunks.
type StreamState struct {
	// Promise is the highest epoch that the replica promised (A2). It refuses leaders of lower
	// ones.
	Promise chunk.Epoch
	// Commit is the highest LSN that it knows to be committed, never above Mark.
	Commit chunk.LSN
	// Mark is the durable mark: everything up to it was synced.
	Mark chunk.LSN
	// Registration is the number under which the metadata has registered the replica (D1). A
	// replica that has lost data gets a higher one, so that its old acks no longer count. The
	// replicas of a new stream have 0.
	Registration uint64
	NonVoting    NonVotingReason
}

const (
	magic       = 0xD34D4A00 // D3 'M' 'J'; the last byte is Format.Version
	headLength  = 4 + 8
	kindHead    = 1
	kindState   = 2
	kindGone    = 3
	beginLength = 4 + headLength
	stateLength = 4 + 48
	goneLength  = 4 + 16
)

// ErrDamaged reports a journal that can't be trusted.
var ErrDamaged = errors.New("segstore: node journal is damaged")

// AppendBegin appends the first record. Like MANIFEST, the journal is a file of frames
// (manifest.AppendFrame). The id in the first record seeds the CRCs of all others. The first
// record's own seed is 0.
//
//	begin  1 major minor patch | magic u32 | id u64
//	state  2 reason 0 0 | incarnation u64 | synced u64 | promise u64 |
//	       commit u64 | mark u64 | registration u64
//	gone   3 0 0 0 | incarnation u64 | synced u64
//
// reason is a NonVotingReason. A state record is complete, so a stream's last one counts. synced is
// the length of the file that was durable when the record was written. Decode needs it to tell a
// torn write from damage: one sync covers many records, and a power loss may keep any of them.
func AppendBegin(dst []byte, f Format, id chunk.Incarnation) []byte {
	be := binary.BigEndian
	b := make([]byte, 0, beginLength)
	b = append(b, kindHead)
	b = append(b, f.Release[:]...)
	b = be.AppendUint32(b, magic|uint32(f.Version))
	b = be.AppendUint64(b, uint64(id))
	return manifest.AppendFrame(dst, 0, b)
}

// AppendState appends a record with a stream's state.
func AppendState(dst []byte, id, inc chunk.Incarnation, synced int64, s *StreamState) []byte {
	be := binary.BigEndian
	var space [stateLength]byte
	b := append(space[:0], kindState, byte(s.NonVoting), 0, 0)
	b = be.AppendUint64(b, uint64(inc))
	b = be.AppendUint64(b, uint64(synced))
	b = be.AppendUint64(b, uint64(s.Promise))
	b = be.AppendUint64(b, uint64(s.Commit))
	b = be.AppendUint64(b, uint64(s.Mark))
	b = be.AppendUint64(b, s.Registration)
	return manifest.AppendFrame(dst, id, b)
}

// AppendGone appends a record that removes a stream.
func AppendGone(dst []byte, id, inc chunk.Incarnation, synced int64) []byte {
	be := binary.BigEndian
	b := be.AppendUint64([]byte{kindGone, 0, 0, 0}, uint64(inc))
	b = be.AppendUint64(b, uint64(synced))
	return manifest.AppendFrame(dst, id, b)
}

func bodyLength(b []byte) int {
	if len(b) < 1 {
		return -1
	}
	switch b[0] {
	case kindHead:
		return beginLength
	case kindState:
		return stateLength
	case kindGone:
		return goneLength
	}
	return -1
}

// recordsStart is the position of the second record.
const recordsStart = 8 + beginLength

// syncedBytes returns how many bytes from recordsStart on a record proves to have been
// durable.
func syncedBytes(body []byte, at int) int {
	if body[0] == kindHead {
		return at // a second begin record is damage, not a torn write
	}
	synced := binary.BigEndian.Uint64(body[12:])
	return int(min(synced, math.MaxInt32)) - recordsStart
}

// decodeBegin reads the first record, which has the same layout in every format.
func decodeBegin(b []byte) (f Format, id chunk.Incarnation, err error) {
	if len(b) < recordsStart {
		return f, 0, fmt.Errorf("%w: %d bytes", ErrDamaged, len(b))
	}
	head, _, err := manifest.Frames(0, b[:recordsStart], 0, bodyLength, manifest.AllBefore)
	if err != nil || len(head) != 1 || len(head[0]) != beginLength || head[0][0] != kindHead {
		return f, 0, fmt.Errorf("%w: first record", ErrDamaged)
	}
	m := binary.BigEndian.Uint32(head[0][4:])
	f = Format{Version: uint8(m), Release: [3]uint8(head[0][1:])}
	if m&^0xff != magic || f.Version == 0 {
		return f, 0, fmt.Errorf("%w: magic %08x", ErrDamaged, m)
	}
	return f, chunk.Incarnation(binary.BigEndian.Uint64(head[0][8:])), f.check()
}

// Decode reads a whole journal. The bytes after good are a torn append. Errors: ErrDamaged,
// segfile.ErrVersion.
func Decode(b []byte) (id chunk.Incarnation, states map[chunk.Incarnation]StreamState, good int, err error) {
	be := binary.BigEndian
	const first = recordsStart
	if _, id, err = decodeBegin(b); err != nil {
		return 0, nil, 0, err
	}
	bodies, good, err := manifest.Frames(id, b[first:], first, bodyLength, syncedBytes)
	if err != nil {
		return 0, nil, 0, fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	states = make(map[chunk.Incarnation]StreamState)
	for _, r := range bodies {
		if len(r) == 0 || len(r) != bodyLength(r) || r[0] == kindHead {
			return 0, nil, 0, fmt.Errorf("%w: record of %d bytes", ErrDamaged, len(r))
		}
		inc := chunk.Incarnation(be.Uint64(r[4:]))
		if r[0] == kindGone {
			delete(states, inc)
			continue
		}
		states[inc] = StreamState{
			NonVoting: NonVotingReason(r[1]), Promise: chunk.Epoch(be.Uint64(r[20:])),
			Commit: chunk.LSN(be.Uint64(r[28:])), Mark: chunk.LSN(be.Uint64(r[36:])),
			Registration: be.Uint64(r[44:]),
		}
	}
	return id, states, first + good, nil
}
