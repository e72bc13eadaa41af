package amqp

import (
	"bytes"
	"errors"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/compress"
	"github.com/millrace/millrace/wire/convert"
)

// cursor reads the messages of a stream one by one.
//
// The consumers of a connection take turns to deliver. Credit counts messages, so a turn often
// ends within a chunk. The cursor then keeps the chunk, as far as readerMemory allows. Otherwise
// it drops the chunk, and reads it again for the next turn.
//
// During a turn, the memory for a large chunk is reserved. If the cursor then finds that it needs more, and
// the node has none, it drops the chunk and waits for the whole amount. So it never waits while it holds any.
type cursor struct {
	relay   *route.Relay
	wake    func()           // gives the consumer a turn, after its reader was not ready
	matcher *chunk.Matcher   // nil without a filter
	from    chunk.Offset     // no message below it is returned
	reader  *segstore.Reader // nil while start is not reached
	start   route.Start      // where the reader begins
	dropped bool             // the reader's next chunk was dropped
	jumps   uint64           // how many of the reader's skips over deleted messages are already counted
	needs   int              // the memory to reserve for the chunk that was dropped, if that is more than its size

	inChunk bool
	view    segstore.View
	entries chunk.Entries
	batch   []byte       // the unread messages of a sub-batch, as simple entries
	batchAt chunk.Offset // the offset of the first message in batch
	packed  bool         // batch is in the memory of the turn's unpacker
	owned   int          // the size of batch's memory, if the cursor has copied it
}

// readerMemory bounds what the consumers of a node hold beside their output.
type readerMemory struct {
	kept      atomic.Int64 // bytes that cursors keep between turns
	unpackers sync.Pool    // of *compress.Unpacker
}

func newReaderMemory() *readerMemory {
	return &readerMemory{unpackers: sync.Pool{New: func() any { return new(compress.Unpacker) }}}
}

const (
	// Cursors may keep 1/keptPart of the node's connection memory between turns.
	keptPart = 4
	// readAheadBytes is the size of the block that a reader, or a small chunk from a file, holds on to.
	readAheadBytes = 128 << 10
	// pooledBytes is the unpacked size up to which an unpacker returns to the pool.
	pooledBytes = 1 << 20
	// skippedBytes is the fixed cost of reading a chunk. It counts towards a turn's bytes, in addition to
	// the messages.
	skippedBytes = 1 << 10
)

// turn holds a cursor's resources and results for one turn: one consumer's share of a round of deliveries.
type turn struct {
	memory *readerMemory
	client *broker.Client
	stream string
	admit  func(shared any, bytes int) bool // replaces the turn's reservation

	counts          broker.Deliveries
	skippedEnd      chunk.Offset // the offset after the last chunk that the filter has skipped, or 0
	bytes           int          // the work so far
	atEnd, caughtUp bool         // no chunk is available; and none is committed either
	unpacker        *compress.Unpacker
	unpacked        int  // the size of the largest sub-batch that it has unpacked
	starved         bool // it has ended for lack of memory
}

// open places the cursor. The position "next" must be fixed before the client gets its answer.
func (c *cursor) open(relay *route.Relay, start route.Start, from chunk.Offset) error {
	c.relay = relay
	c.start = start
	c.from = from
	if start.Ahead {
		return nil
	}
	reader, err := relay.Attach(start.Spec)
	if err == nil {
		c.use(reader)
	}
	return err
}

func (c *cursor) use(reader *segstore.Reader) {
	c.reader = reader
	reader.VerifyAll() // so that the data is in memory
	reader.Wake = c.wake
	reader.Rest()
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
			if len(entry.Body) > admission.TightBytes && convert.CopiesBody(entry.Body) && !c.reserve(t, len(entry.Body)) {
				return nil, 0, false, nil
			}
			c.from = end
			return entry.Body, entry.Offset, true, nil
		case entry.Compression != chunk.CompressionNone && !c.reserve(t, unpackWeight*int(entry.Uncompressed)):
			return nil, 0, false, nil
		default:
			if err := c.unpack(t, &entry); err != nil {
				t.client.Lost("a consumer skips a sub-batch that can't be unpacked", "stream", t.stream, "offset", entry.Offset, "error", err)
				c.from = end
				return nil, 0, false, nil
			}
		}
	}
}

// unpackWeight is the memory for unpacking as a multiple of the result, whose buffer grows by doubling. A few
// bytes can unpack to 64 MiB.
const unpackWeight = 2

// reserve makes sure of memory for so many bytes beside the chunk. If there is none, the turn ends.
func (c *cursor) reserve(t *turn, bytes int) bool {
	if !t.client.Account().Large(bytes) {
		return true
	}
	all := len(c.view.Data) + unpackWeight*t.unpacked + bytes
	if !t.admit(nil, all) {
		c.needs = all
		t.starved = true
	}
	return !t.starved
}

func (c *cursor) nextChunk(t *turn) error {
	if c.reader == nil {
		reader, err := c.start.Attach(c.relay, c.wake)
		if err != nil && !errors.Is(err, segstore.ErrNotReady) {
			return err
		}
		if reader == nil {
			t.atEnd = true
			t.caughtUp = err == nil
			return nil
		}
		c.use(reader)
	}
	c.reader.Admit = t.admit
	if c.needs > 0 {
		c.reader.Admit = nil
		if !t.admit(nil, c.needs) {
			t.starved = true
			return nil
		}
	}
	commit, _ := c.relay.Committed()
	view, ok, err := c.reader.Next(commit)
	if errors.Is(err, segstore.ErrNotReady) {
		t.atEnd = true
		return nil
	}
	c.needs = 0
	if errors.Is(err, segstore.ErrNotAdmitted) {
		t.starved = true
		return nil
	}
	if err != nil || !ok {
		t.atEnd, t.caughtUp = true, c.reader.CaughtUp(commit)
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
		t.skippedEnd = view.Header.Next()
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

// unpack decompresses a sub-batch into the cursor's batch, unless it is corrupt.
func (c *cursor) unpack(t *turn, entry *chunk.Entry) (err error) {
	plain, packed := entry.Body, entry.Compression != chunk.CompressionNone
	if packed {
		t.unpacked = max(t.unpacked, int(entry.Uncompressed))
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

// A sub-batch adds 1/unpackedPart of its size to a turn's work, so a turn ends even if all its
// sub-batches are corrupt.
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
	if c.inChunk {
		c.reader.Unread(&c.view.Header) // a new reader would wait for the disk to find the place
		c.leaveChunk()
		c.dropped = true
	}
	c.reader.Rest()
}

// end returns what the turn has borrowed.
func (t *turn) end() {
	if t.unpacker != nil && t.unpacked <= pooledBytes {
		t.memory.unpackers.Put(t.unpacker)
	}
	t.unpacker = nil
}
