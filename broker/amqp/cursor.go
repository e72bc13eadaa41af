package amqp

import (
	"bytes"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/compress"
)

// cursor reads the messages of a replica one by one.
//
// Credit counts messages, so a turn often ends within a chunk. The cursor then keeps the chunk, as
// far as readerMemory allows. Otherwise it drops the chunk, and reads it again for the next turn.
type cursor struct {
	replica broker.Replica
	matcher *chunk.Matcher   // nil without a filter
	from    chunk.Offset     // no message below it is returned
	reader  *segstore.Reader // nil while start is not reached, and after a chunk was dropped
	start   route.Start      // where the next reader begins
	dropped bool             // the chunk at start was dropped
	jumps   uint64           // of the reader, as far as they are counted

	inChunk bool
	view    segstore.View
	entries chunk.Entries
	batch   []byte       // the unread messages of a sub-batch, as simple entries
	batchAt chunk.Offset // of the first of them
	packed  bool         // batch is in the memory of the turn's unpacker
	owned   int          // the size of batch's memory, if the cursor has copied it
}

// readerMemory bounds what the consumers of a node hold beside their output.
type readerMemory struct {
	kept atomic.Int64 // bytes that cursors keep between turns
	// large has a token while a turn has unpacked a large sub-batch. A few bytes can unpack to 64 MiB.
	large     chan struct{}
	unpackers sync.Pool // of *compress.Unpacker
}

func newReaderMemory() *readerMemory {
	return &readerMemory{large: make(chan struct{}, 1), unpackers: sync.Pool{New: func() any { return new(compress.Unpacker) }}}
}

const (
	// keptPart says which part of the node's memory for connections the cursors may keep.
	keptPart = 4
	// readAheadBytes is the size of the block that a reader, or a small chunk from a file, holds on to.
	readAheadBytes = 128 << 10
	// largeBytes is the unpacked size from which a sub-batch needs readerMemory.large.
	largeBytes = 1 << 20
	// skippedBytes is what a chunk counts as in a turn, beside its messages.
	skippedBytes = 1 << 10
)

// turn is what a cursor uses and reports during one turn.
type turn struct {
	memory *readerMemory
	client *broker.Client
	stream string

	counts          broker.Deliveries
	bytes           int  // the work so far
	atEnd, caughtUp bool // no chunk is available; and none is committed either
	unpacker        *compress.Unpacker
	large           bool // the turn holds readerMemory.large
}

// open places the cursor. The position "next" must be fixed before the client gets its answer.
func (c *cursor) open(replica broker.Replica, start route.Start, from chunk.Offset) error {
	c.replica, c.start, c.from = replica, start, from
	if start.Ahead {
		return nil
	}
	return c.attach()
}

func (c *cursor) attach() (err error) {
	if c.reader, err = c.replica.Attach(c.start.Spec); err == nil {
		c.reader.VerifyAll() // so that the data is in memory
		c.reader.Rest()
		c.jumps = 0
	}
	return err
}

// next returns the next message, which is valid until the next call or the end of the turn. It reads
// at most one chunk, so found may be false before the end.
func (c *cursor) next(t *turn) (message []byte, offset chunk.Offset, found bool, err error) {
	if !c.inChunk {
		if err := c.nextChunk(t); err != nil || !c.inChunk {
			return nil, 0, false, err
		}
	}
	for {
		var entry chunk.Entry
		switch {
		case len(c.batch) > 0:
			entry, _ = chunk.ParseEntry(c.batch) // unpack has checked it
			entry.Offset, c.batch = c.batchAt, c.batch[len(entry.Raw):]
			c.batchAt++
		case c.entries.Next():
			entry = c.entries.Entry()
		default:
			err := c.entries.Err()
			c.leaveChunk()
			return nil, 0, false, err
		}
		end := entry.Offset + chunk.Offset(entry.Records)
		switch {
		case end <= c.from:
		case !entry.SubBatch:
			c.from = end
			return entry.Body, entry.Offset, true, nil
		default:
			if err := c.unpack(t, &entry); err != nil {
				t.client.Lost("a consumer skips a sub-batch that can't be unpacked", "stream", t.stream, "offset", entry.Offset, "error", err)
				c.from = end
				return nil, 0, false, nil
			}
		}
	}
}

func (c *cursor) nextChunk(t *turn) error {
	if c.reader == nil {
		if c.start.Ahead && !route.Reached(c.replica, c.start.Spec) {
			t.atEnd, t.caughtUp = true, true
			return nil
		}
		if err := c.attach(); err != nil {
			return err
		}
	}
	commit, _ := c.replica.Committed()
	view, ok, err := c.reader.Next(commit)
	if err != nil || !ok {
		t.atEnd, t.caughtUp = true, c.reader.LSN() > commit
		return err
	}
	again := c.dropped && view.Header.BaseOffset <= c.from
	if jumps := c.reader.Jumps(); jumps != c.jumps || c.dropped && !again {
		c.jumps = jumps
		t.counts.Overtaken++
	}
	c.dropped = false
	t.bytes += skippedBytes
	if c.matcher != nil && !c.matcher.Matches(view.Header.FilterAlgorithm, view.Filter()) {
		t.counts.FilterSkipped++
		view.Release()
		return nil
	}
	if !again {
		t.counts.Chunks++
		if c.matcher != nil {
			t.counts.FilterSent++
		}
	}
	c.inChunk, c.view, c.entries = true, view, view.Header.EntriesIn(view.Data)
	c.from = max(c.from, view.Header.BaseOffset)
	return nil
}

// unpack makes a sub-batch the cursor's batch, unless it is damaged.
func (c *cursor) unpack(t *turn, entry *chunk.Entry) (err error) {
	plain, packed := entry.Body, entry.Compression != chunk.CompressionNone
	if packed {
		if entry.Uncompressed > largeBytes && !t.large {
			t.memory.large <- struct{}{} // a turn does not wait for its client, so the token comes back soon
			t.large = true
		}
		if t.unpacker == nil {
			t.unpacker = t.memory.unpackers.Get().(*compress.Unpacker)
		}
		t.bytes += int(entry.Uncompressed) / unpackedPart
		if plain, err = t.unpacker.Unpack(entry.Compression, entry.Body, int(entry.Uncompressed)); err != nil {
			return err
		}
	}
	if err := chunk.Messages(plain, entry.Records, func([]byte) {}); err != nil {
		return err
	}
	c.batch, c.batchAt, c.packed, c.owned = plain, entry.Offset, packed, 0
	return nil
}

// unpackedPart says which part of its size a sub-batch adds to a turn's work. So a turn ends even if
// all its sub-batches are damaged.
const unpackedPart = 1 << 10

func (c *cursor) leaveChunk() {
	c.view.Release()
	c.inChunk, c.entries, c.batch, c.packed, c.owned = false, chunk.Entries{}, nil, false, 0
}

// size returns how much memory the cursor needs to keep its place after a turn.
func (c *cursor) size(t *turn) int64 {
	if c.inChunk && c.from >= c.view.Header.Next() {
		c.leaveChunk()
	}
	switch {
	case c.packed:
		return int64(readAheadBytes + len(c.view.Data) + len(c.batch))
	case c.inChunk:
		return int64(readAheadBytes + len(c.view.Data) + c.owned)
	case c.reader == nil || t.caughtUp:
		return 0
	}
	return readAheadBytes
}

// keep makes the cursor independent of the turn.
func (c *cursor) keep() {
	if c.packed {
		c.batch, c.packed, c.owned = bytes.Clone(c.batch), false, len(c.batch)
	}
}

// drop frees all memory of the cursor, which can still go on.
func (c *cursor) drop() {
	if c.reader == nil {
		return
	}
	c.reader.Rest()
	if c.inChunk {
		c.leaveChunk()
		c.reader.Close()
		c.reader, c.dropped = nil, true
		c.start = route.Start{Spec: segstore.Spec{Kind: segstore.AtOffset, Offset: c.from}}
	}
}

// end returns what the turn has borrowed.
func (t *turn) end() {
	switch {
	case t.large:
		<-t.memory.large // its unpacker is too large for the pool
	case t.unpacker != nil:
		t.memory.unpackers.Put(t.unpacker)
	}
}
