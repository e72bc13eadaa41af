package history

import (
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// cursor is one Reader's position in a stream's history: the old messages that only the bucket
// has. It implements segstore.Cursor.
type cursor struct {
	stream *Stream
	// sought is the timestamp that the Reader seeks. All chunks before floor are older.
	sought chunk.Timestamp
	floor  chunk.Offset

	held     *segstore.Chunk // the data of block, or nil
	position int             // of the chunk last within held
	last     chunk.Header    // of the chunk that was looked at last, or zero

	// Guarded by the cache's lock. They keep no messages in memory.
	part     *part
	block    *block
	finished *block // the last one that pace has counted
	pace     pace
	request  *request
}

// wantedChunk is what a reader needs next: the first chunk that ends after from, and is not older than
// since. The last chunk of a part matches whatever its timestamp is.
type wantedChunk struct {
	from  chunk.Offset
	since chunk.Timestamp
}

// CaughtUp implements segstore.Cursor. A cursor is never caught up, because the local log
// continues where the history ends.
func (c *cursor) CaughtUp() bool { return false }

// Rest implements segstore.Cursor.
func (c *cursor) Rest() {
	if c.held != nil {
		c.held.Release()
		c.held = nil
	}
}

func (c *cursor) wants(q *segstore.Demand) wantedChunk {
	switch {
	case q.Since <= 0:
		return wantedChunk{from: q.From}
	case q.Since == c.sought:
		return wantedChunk{from: max(q.From, c.floor)}
	}
	return wantedChunk{q.From, q.Since}
}

// Next implements segstore.Cursor.
func (c *cursor) Next(q *segstore.Demand) (segstore.View, bool, error) {
	if w := c.wants(q); c.held == nil || w.since > 0 || !c.block.has(w) {
		c.Rest()
		if err := c.take(q); err != nil {
			return segstore.View{}, false, err
		}
	}
	c.seek(c.wants(q).from)
	v, err := q.View(c.held, &c.last, c.held.Data[c.position:])
	if err != nil {
		return v, false, err
	}
	if c.last.Next() == c.block.next {
		c.Rest()
		c.finish()
	}
	return v, true, nil
}

// seek moves to the block's chunk with an offset.
func (c *cursor) seek(from chunk.Offset) {
	if c.last.LSN == 0 || from < c.last.Start() {
		c.position = 0
		c.last, _ = chunk.Decode(c.stream.incarnation, c.held.Data) // the load has built the block
	}
	for c.last.Next() <= from {
		c.position += c.last.Length()
		c.last, _ = chunk.Decode(c.stream.incarnation, c.held.Data[c.position:])
	}
}

// take holds the block that the Reader needs.
//
// Errors: segstore.ErrNotReady, or that of a request.
func (c *cursor) take(q *segstore.Demand) error {
	cache := c.stream.service.cache
	label := labelOf(c.stream.known())
	cache.mu.Lock()
	defer cache.mu.Unlock()
	if err := c.collect(q); err != nil {
		return err
	}
	if c.part != nil && c.part.index.label != label {
		c.part = nil
	}
	w := c.wants(q)
	now := time.Now()
	b := cache.find(label, c.part, w)
	if b != nil && c.block == nil {
		// A new cursor inherits the reading speed that the block has recorded. A backup opens a new Reader for each
		// batch, and would otherwise start slowly each time.
		c.pace = b.pace
	}
	ahead, loadBytes := cache.allot(&c.pace, now)
	if b == nil {
		c.request = c.stream.ask(w, q, c.part, loadBytes)
		return segstore.ErrNotReady
	}
	if b != c.block {
		c.part = b.part
		c.block = b
		c.last = chunk.Header{}
		cache.readAhead(b, ahead, q.Below)
	}
	b.pace = c.pace
	cache.touch(b, now)
	b.data.Retain()
	c.held = b.data
	return nil
}

// collect takes the result of the cursor's request, if that is for what the Reader still wants.
func (c *cursor) collect(q *segstore.Demand) error {
	r := c.request
	if r == nil {
		return nil
	}
	wanted := r.want == c.wants(q)
	if wanted && r.ended.IsZero() {
		r.wake = q.Wake
		return segstore.ErrNotReady
	}
	c.request = nil
	switch {
	case !wanted:
		r.wake = nil
	case r.err != nil && time.Since(r.ended) < waitTimeout:
		return r.err
	case r.part != nil:
		c.part = r.part
		if r.want.since > 0 {
			c.sought = r.want.since
			c.floor = r.floor
		}
	}
	return nil
}

// finish marks the current block as read, so that the cache evicts it before the unread ones.
func (c *cursor) finish() {
	cache := c.stream.service.cache
	cache.mu.Lock()
	defer cache.mu.Unlock()
	cache.spend(c.block)
	if c.finished != c.block { // a Reader may step back
		c.finished = c.block
		c.pace.bytes += c.block.end - c.block.start
	}
}

// pace tells how fast a reader is.
type pace struct {
	since         time.Time
	bytes, before int64 // since then, and in the second before
	census        int64 // the last period in which the cache counted this reader as active
}

// perSecond returns what the reader has taken in the last second.
func (p *pace) perSecond(now time.Time) int64 {
	if elapsed := now.Sub(p.since); elapsed >= time.Second {
		p.before = int64(float64(p.bytes) / elapsed.Seconds())
		p.bytes = 0
		p.since = now
	}
	return max(p.bytes, p.before)
}
