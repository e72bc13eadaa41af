package protocol

import (
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/chunk"
)

// phase is the state of a session on the leader's side.
type phase uint8

const (
	phaseDown      phase = iota // no link
	phaseRefused                // waits for the next try
	phaseHello                  // hello is sent
	phaseSearching              // the follower has answered, and searches for the point where the logs diverge
	phaseStreaming              // chunks flow
)

func (p phase) String() string {
	return [...]string{"down", "refused", "hello", "searching", "streaming"}[p]
}

// Progress is a leader's state for one other replica. The end of a session resets all of it
// except Member (rule B3 in replication/PROTOCOL.md).
type Progress struct {
	Member  Member
	phase   phase
	session SessionID
	since   Tick // when the phase began
	// These three come from the follower's welcome in this session.
	run          RunID
	registration Registration
	nonVoting    bool

	acked chunk.LSN // the highest LSN that is durable on the follower; invariant: acked < next
	next  chunk.LSN // first LSN not sent yet; 0 until joined
	first bool      // the next frame names the chunk before it

	reading  bool      // an OutRead is unanswered
	readFrom chunk.LSN // where it began
	flight   flight

	noReaders  bool // from the last ack
	commitSent chunk.LSN
	commitAt   Tick // when a chunk or a commit was last sent
	startSent  chunk.LSN
	pendingAt  Tick   // when pending offsets were last sent
	pendingSet bool   // this session has had the full set
	pendingTo  uint64 // the version of the newest pending offset that was sent

	checked    uint64 // the last round in which the follower confirmed the epoch
	proposed   bool   // the metadata was asked to let this follower vote
	proposedAt Tick
}

// Node returns the follower's node.
func (p *Progress) Node() NodeID { return p.Member.Node }

// Session returns the number of the current session.
func (p *Progress) Session() SessionID { return p.session }

// Streaming reports whether the search is done.
func (p *Progress) Streaming() bool { return p.phase == phaseStreaming }

// established reports whether chunks flow to the replica that the configuration names. A session under an
// older registration does not count. That replica may have been replaced by an empty one, which needs a
// new session (D1).
func (p *Progress) established() bool {
	return p.Streaming() && p.registration >= p.Member.Registration
}

// Acked returns the highest LSN that the follower has acknowledged in this session.
func (p *Progress) Acked() chunk.LSN { return p.acked }

// Lacks returns where the oldest chunk starts that the follower was sent and has not acknowledged, if there is one.
func (p *Progress) Lacks() (from chunk.Offset, lacks bool) {
	if p.flight.chunks.Len() == 0 {
		return 0, false
	}
	return p.flight.chunks.At(0).from, true
}

// flight is the window of chunks sent and not acked.
type flight struct {
	chunks ring.Queue[sentChunk]
	bytes  int64
}

type sentChunk struct {
	lsn   chunk.LSN
	from  chunk.Offset
	bytes uint32
}

func (f *flight) reset() {
	f.chunks.Clear()
	f.bytes = 0
}

// full reports whether the window is used up. An empty window takes a chunk of any size.
func (f *flight) full(bytesMax int64, chunksMax int) bool {
	return f.chunks.Len() > 0 && (f.chunks.Len() >= chunksMax || f.bytes >= bytesMax)
}

func (f *flight) add(c *Chunk) {
	f.chunks.Push(sentChunk{lsn: c.LSN, from: c.Offset, bytes: c.Bytes})
	f.bytes += int64(c.Bytes)
}

func (f *flight) release(acked chunk.LSN) {
	for f.chunks.Len() > 0 && f.chunks.At(0).lsn <= acked {
		f.bytes -= int64(f.chunks.Pop().bytes)
	}
}
