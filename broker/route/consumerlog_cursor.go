package route

import (
	"errors"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// cursor is one Reader's position in a ConsumerLog, which reads a stream from one replica at a time (its
// source): the local one, or another node's in fetched blocks of chunks. It implements segstore.Cursor.
type cursor struct {
	consumerLog *ConsumerLog
	resets      uint64 // how many forced recoveries had ended the ConsumerLog's Readers when the cursor was opened
	// at is the offset to read next, and given is the Reader's offset. They differ before a start that is
	// not committed, and after offsets that retention has deleted.
	at, given chunk.Offset
	source    *source      // the ConsumerLog's source during the last call
	last      chunk.Header // of the chunk that it has just given out, or zero

	// For the local replica.
	reader *segstore.Reader             // nil until the replica has a chunk at the offset
	search diskSearch[*segstore.Reader] // opens reader in the background
	commit chunk.LSN                    // the replica's commit, as last seen
	detour time.Time                    // until then it reads other nodes, to get past a corrupt chunk; or zero

	// These fields apply while the cursor reads from another node. The cursor does not keep its block in memory while
	// its Reader is idle.
	block     *block    // the block that it reads or waits for
	entered   time.Time // when it first took that block
	position  int       // in the block's chunks
	held      *segstore.Chunk
	chunks    []byte // inside held
	readsFast bool   // it takes full blocks fast enough for reading ahead
	ahead     int    // how many blocks it can use beyond blocksAhead
}

// attach starts the cursor in the local replica. It returns nil, nil if the wanted offset is committed elsewhere but
// this replica has not reached it. The replica would start the Reader at its own end, and so deliver messages from
// before that offset.
func (c *cursor) attach(s *source, spec segstore.Spec) (*segstore.Reader, error) {
	_, next := s.replica.Committed()
	if spec.Kind == segstore.AtOffset && next < spec.Offset && spec.Offset <= chunk.Offset(c.consumerLog.next.Load()) {
		return nil, nil
	}
	reader, err := s.replica.Attach(spec)
	if err != nil {
		return nil, err
	}
	c.source = s
	c.reader = reader
	c.given = reader.Offset()
	c.at = c.given
	if reader.Pending() { // a new leader may replace what is not committed
		c.at = min(c.given, next)
	}
	return reader.Through(c), nil
}

func (c *cursor) moveTo(offset chunk.Offset) {
	c.detach()
	c.at = offset
	c.given = offset
}

func (c *cursor) detach() {
	c.Rest()
	if c.reader != nil {
		c.reader.Close()
	}
	c.reader = nil
	c.search.abandon()
	c.commit = 0
	c.position = 0
}

// Rest implements segstore.Cursor.
func (c *cursor) Rest() {
	if c.reader != nil {
		c.reader.Rest()
	}
	if c.held != nil {
		c.held.Release()
		c.held = nil
		c.chunks = nil
	}
}

// Preload serves segstore.Reader.Preload. Chunks from other nodes are fetched ahead anyway.
func (c *cursor) Preload(bytes int) (held int) {
	if c.reader == nil {
		return 0
	}
	return c.reader.Preload(bytes)
}

// CaughtUp implements segstore.Cursor.
func (c *cursor) CaughtUp() bool {
	if c.reader != nil && c.source == c.consumerLog.source.Load() {
		return c.reader.CaughtUp(c.commit) && (!c.seeCommit() || c.reader.CaughtUp(c.commit))
	}
	_, next := c.consumerLog.Committed()
	return c.at >= next
}

// seeCommit reports whether the local replica's commit has changed.
func (c *cursor) seeCommit() bool {
	before := c.commit
	c.commit, _ = c.source.replica.Committed()
	return c.commit != before
}

// Next implements segstore.Cursor.
func (c *cursor) Next(q *segstore.Demand) (v segstore.View, ok bool, err error) {
	switch {
	case q.From == c.given:
	case q.From >= c.last.Start() && q.From < c.last.Next():
		c.stepBack()
		c.at = q.From
		c.given = q.From
	default:
		c.moveTo(q.From)
	}
	c.last = chunk.Header{}
	for c.readsLocally() {
		if v, ok, err = c.fromReplica(q); ok {
			c.passed(&v.Header)
			return v, true, nil
		}
		if err == nil && c.reader != nil && c.reader.Jumps() > 0 {
			return v, false, c.endAt(c.reader.Offset())
		}
		if err == nil || errors.Is(err, segstore.ErrNotAdmitted) || errors.Is(err, segstore.ErrNotReady) || !c.consumerLog.failOver(c.source, err) {
			return v, false, err
		}
		c.detach()
		c.detour = time.Now().Add(shunFor)
	}
	return c.fromBlock(q)
}

var errEndIsGone = errors.New("the stream's last messages are deleted or accepted as lost")

// endAt moves the Reader over the offsets that the cursor has skipped on its way to the stream's end. No later chunk
// shows that jump, so a client that reads up to the end would wait for the next message.
func (c *cursor) endAt(end chunk.Offset) error {
	if end <= c.given {
		return nil
	}
	c.at = end
	c.given = end
	return &segstore.LackError{Next: end, Cause: errEndIsGone, Accepted: true}
}

// stepBack returns to the last chunk, for which moveTo would search the disk or the block.
func (c *cursor) stepBack() {
	if c.reader != nil {
		c.reader.Unread(&c.last)
	} else {
		c.position -= c.last.Length()
	}
}

func (c *cursor) passed(h *chunk.Header) {
	c.last = *h
	c.at = h.Next()
	c.given = c.at
}

// readsLocally follows the ConsumerLog to its present source, and reports whether the cursor reads the local replica.
func (c *cursor) readsLocally() bool {
	if s := c.consumerLog.source.Load(); s != c.source || !c.detour.IsZero() && time.Now().After(c.detour) {
		c.detach()
		c.source = s
		c.detour = time.Time{}
	}
	return c.source.isLocal() && c.detour.IsZero() && c.resets == c.consumerLog.resets.Load()
}

// fromReplica reads the next chunk from the local replica, up to that replica's own commit. Another node's commit is
// not safe to use, because it could cover local chunks that must still be truncated and fetched again.
func (c *cursor) fromReplica(q *segstore.Demand) (v segstore.View, ok bool, err error) {
	if c.reader == nil {
		replica := c.source.replica
		if _, next := replica.Committed(); c.at >= next {
			return v, false, nil
		}
		spec := segstore.Spec{Kind: segstore.AtOffset, Offset: c.at}
		c.reader, err = c.search.poll(c.consumerLog, q.Wake, func() (*segstore.Reader, error) { return replica.Attach(spec) })
		if err != nil {
			return v, false, err
		}
	}
	for {
		if v, ok, err = q.ReadFrom(c.reader, c.commit); ok || err != nil || !c.seeCommit() {
			return v, ok, err
		}
	}
}

func (c *cursor) fromBlock(q *segstore.Demand) (segstore.View, bool, error) {
	if c.held == nil {
		if err := c.take(q); c.held == nil {
			return segstore.View{}, false, err
		}
	}
	h, _ := chunk.Decode(c.consumerLog.stream, c.chunks[c.position:]) // the block was verified when it arrived
	for h.Next() <= c.at {
		c.position += h.Length()
		h, _ = chunk.Decode(c.consumerLog.stream, c.chunks[c.position:])
	}
	v, err := q.View(c.held, &h, c.chunks[c.position:])
	if err != nil {
		return v, false, err
	}
	c.passed(&h)
	c.position += h.Length()
	if c.position == len(c.chunks) {
		c.Rest()
	}
	return v, true, nil
}

// take holds the block with the cursor's offset. It returns the result of endAt without one at the stream's end.
//
// Errors: segstore.ErrNotReady, or why no node supplies the block.
func (c *cursor) take(q *segstore.Demand) error {
	r := c.consumerLog
	r.all.mu.Lock()
	defer r.all.unlock()
	now := time.Now()
	switch {
	case r.users == 0:
		return nil
	case c.resets != r.resets.Load():
		return errRecovered
	case c.block != nil && c.block.err != nil && c.block.from == c.at && now.Sub(c.block.used) < r.all.config.RequestTimeout:
		return c.block.err
	}
	bytes := c.leaveBlock(now)
	for {
		if _, next := r.Committed(); c.at >= next {
			r.blocks.awaited = true
			return c.endAt(c.at)
		}
		b := r.blocks.find(c.at)
		if b == nil {
			b = r.fetch(c.at, bytes, false)
		}
		if c.readsFast {
			r.readAhead(b, blocksAhead+c.ahead)
		}
		if b != c.block {
			c.block = b
			c.entered = time.Time{}
			c.position = 0
		}
		switch {
		case b.state != arrived:
			b.await(c, q)
			return segstore.ErrNotReady
		case len(b.chunks) == 0: // retention has deleted these offsets
			c.at = b.next
			continue
		case c.entered.IsZero():
			c.entered = now
		}
		r.all.memory.touch(b, now)
		b.data.Retain()
		c.held = b.data
		c.chunks = b.chunks
		return nil
	}
}

// briskWithin is the time in which a Reader must finish a block to get a larger one.
const briskWithin = time.Second

// leaveBlock returns how much to ask for if the next block is missing. That grows while the Reader keeps
// pace, so a slow one holds what it reads in a few seconds.
func (c *cursor) leaveBlock(now time.Time) (bytes int) {
	b := c.block
	switch {
	case b == nil || c.entered.IsZero() && b.state != dropped:
		return readBytesFirst
	case c.entered.IsZero() || c.at < b.next:
		c.readsFast = c.readsFast && b.state != dropped
		return b.readBytes(0)
	}
	c.consumerLog.all.memory.spend(b, now)
	keepsPace := now.Sub(c.entered) < briskWithin
	c.readsFast = keepsPace && 2*b.length > readBytesFull
	c.ahead = c.usefulAhead(b, now)
	if keepsPace {
		return b.readBytes(2 * b.length)
	}
	return b.readBytes(b.length / 4)
}

// usefulAhead grows with each finished block, and so doubles with each round trip. It ends at what the
// Reader takes in briskWithin, and at the blocks that the stream probably has left.
func (c *cursor) usefulAhead(finished *block, now time.Time) int {
	_, end := c.consumerLog.Committed()
	left := (max(end, finished.next) - finished.next) / (finished.next - finished.from)
	pace := briskWithin / max(now.Sub(c.entered), time.Millisecond)
	return int(min(uint64(c.ahead+1), uint64(pace), uint64(left)))
}
