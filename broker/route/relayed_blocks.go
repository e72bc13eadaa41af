package route

import (
	"cmp"
	"container/list"
	"slices"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file has the chunks that a ConsumerLog has fetched, or is fetching, from other nodes' replicas
// for this node's consumers. Its methods need consumerLogs.mu.

// block is the answer to one read: the chunks from an offset on. All Readers of the ConsumerLog share it.
type block struct {
	consumerLog *ConsumerLog
	from        chunk.Offset
	state       blockState

	// These fields apply until the block has arrived.
	bytes   int  // what it asks for, or with inParts the length of its one chunk
	inParts bool // that chunk is larger than any answer
	node    string
	tried   []string  // the nodes that have failed since the last pause
	failing time.Time // when the reads began to fail, or zero
	// waitedForBucket means that a node has had to wait for tiered storage to read this block. fetching is
	// when the current node began to wait, or zero.
	waitedForBucket bool
	fetching        time.Time
	ahead           int  // how many blocks after it are wanted
	atTail          bool // it follows a commit, so the ConsumerLog's watchers wait for it
	waiters         map[*cursor]func()
	blocked         []func() // wakes the Readers that wait in Next, and so watch nothing
	err             error    // why it was given up
	pipelining

	// These fields apply once the block has arrived.
	answerContents
	data   *segstore.Chunk // nil once it is dropped
	chunks []byte          // inside data

	// blockMemory, which bounds the memory of all blocks, uses these fields to choose which one to evict.
	charged    int64
	list       *list.List
	place      *list.Element
	came, used time.Time
}

type blockState uint8

const (
	queued blockState = iota // or pausing after a failure
	asked
	arrived
	dropped
)

// The sizes of reads. Each is that of a pooled buffer.
const (
	readBytesMin   = 16 << 10
	readBytesFirst = 64 << 10
	readBytesFull  = 256 << 10
	// readBytesMax holds a full chunk with its head.
	readBytesMax = chunk.DataLengthTarget + 64<<10
)

// readBytes returns the size of a read that follows the block. The size is enough for a chunk as large
// as the block's largest.
func (b *block) readBytes(wanted int) int {
	bytes := max(min(wanted, readBytesFull), readBytesMin, answerHead+b.largest)
	return segstore.BlockBytes(min(bytes, readBytesMax))
}

// crowdMin is the number of waiting Readers from which the callbacks of ConsumerLog.Watch wake them.
// They do that at a pace that spares publishers.
const crowdMin = 32

func (b *block) await(c *cursor, q *segstore.Demand) {
	if q.Blocking {
		b.blocked = append(b.blocked, q.Wake)
		return
	}
	if b.atTail {
		return
	}
	if b.waiters == nil {
		b.waiters = map[*cursor]func(){}
	}
	b.waiters[c] = q.Wake
}

// wake wakes the Readers that wait for this block. If all is set, it wakes the ConsumerLog's other Readers too.
func (b *block) wake(all bool) {
	rs := b.consumerLog.all
	if all || b.atTail || len(b.waiters) >= crowdMin {
		rs.later = append(rs.later, b.consumerLog.notify)
	} else {
		for _, wake := range b.waiters {
			rs.later = append(rs.later, wake)
		}
	}
	rs.later = append(rs.later, b.blocked...)
	b.waiters = nil
	b.blocked = nil
	if blocks := &b.consumerLog.blocks; blocks.tail == b {
		blocks.tail = nil
	}
}

// drop forgets a block. Chunks that Readers have given out stay valid, and are charged to their connections.
func (b *block) drop() {
	b.consumerLog.blocks.remove(b)
	switch b.state {
	case arrived:
		b.consumerLog.all.memory.free(b)
		b.data.Release()
		b.data = nil
		b.chunks = nil
	case queued, asked: // the answer frees the memory of one that was asked for
		b.wake(false)
		b.endPipeline()
	}
	b.state = dropped
}

// blockList has a ConsumerLog's blocks. They may overlap.
type blockList struct {
	sorted    []*block // by from, which differs in each
	awaited   bool     // a Reader has reached the end since the last commit
	tail      *block   // the block with atTail that has not arrived, or nil
	tailBytes int      // how much to ask for after a commit
}

func (l *blockList) search(from chunk.Offset) (int, bool) {
	return slices.BinarySearchFunc(l.sorted, from, func(b *block, o chunk.Offset) int { return cmp.Compare(b.from, o) })
}

// find returns the block that has an offset, or that asks for it.
func (l *blockList) find(o chunk.Offset) *block {
	i, exact := l.search(o)
	switch {
	case exact:
		return l.sorted[i]
	case i > 0 && o < l.sorted[i-1].next:
		return l.sorted[i-1]
	}
	return nil
}

func (l *blockList) insert(b *block) {
	i, _ := l.search(b.from)
	l.sorted = slices.Insert(l.sorted, i, b)
}

// remove moves the shorter side, because a busy stream has thousands of small blocks and loses the oldest.
func (l *blockList) remove(b *block) {
	i, _ := l.search(b.from)
	if i >= len(l.sorted)/2 {
		l.sorted = slices.Delete(l.sorted, i, i+1)
		return
	}
	copy(l.sorted[1:], l.sorted[:i])
	l.sorted[0] = nil
	l.sorted = l.sorted[1:]
}

func (r *ConsumerLog) dropBlocks() {
	for len(r.blocks.sorted) > 0 {
		r.blocks.sorted[0].drop()
	}
}

// fetch adds a block for an offset that none has.
func (r *ConsumerLog) fetch(from chunk.Offset, bytes int, atTail bool) *block {
	b := &block{consumerLog: r, from: from, bytes: bytes, atTail: atTail}
	r.blocks.insert(b)
	b.assign()
	return b
}

// blocksAhead is how many blocks are fetched before a fast Reader needs them, unless reads are pipelined.
const blocksAhead = 2

// readAhead fetches the blocks after b. Without a pipeline, each waits for the answer before it.
func (r *ConsumerLog) readAhead(b *block, count int) {
	if count > blocksAhead {
		count = min(count, blocksAhead+r.pipelineDepth(max(b.bytes, readBytesFull)))
	}
	pipelined := count > blocksAhead
	for _, next := r.Committed(); count > 0; count-- {
		if b.state != arrived {
			if !pipelined || !b.extend() {
				b.ahead = max(b.ahead, count)
				return
			}
			b = b.successor
			continue
		}
		after := r.blocks.find(b.next)
		if after == nil {
			if b.next >= next || !r.all.memory.hasSpare() {
				return
			}
			after = r.fetch(b.next, b.readBytes(readBytesFull), false)
			if pipelined && after.node != "" {
				after.pipeline()
			}
		}
		b = after
	}
}

// advance takes another node's commit. If Readers wait at the end, they are woken only once their chunks are here.
func (r *ConsumerLog) advance(last, next chunk.Offset) {
	end := chunk.Offset(r.next.Load())
	if !r.raise(last, next) || r.blocks.tail != nil {
		return
	}
	if s := r.source.Load(); r.blocks.awaited && s != nil && !s.isLocal() && r.blocks.find(end) == nil {
		r.blocks.awaited = false
		r.blocks.tail = r.fetch(end, max(r.blocks.tailBytes, readBytesMin), true)
		return
	}
	r.all.later = append(r.all.later, r.notify)
}

// raise records a commit, and reports whether it is new.
func (r *ConsumerLog) raise(last, next chunk.Offset) bool {
	r.last.Store(max(r.last.Load(), uint64(last)))
	if uint64(next) <= r.next.Load() {
		return false
	}
	r.next.Store(uint64(next))
	return true
}

// arrive makes a block readable.
func (b *block) arrive(data *segstore.Chunk, chunks []byte, found answerContents) {
	r := b.consumerLog
	b.state = arrived
	b.data = data
	b.chunks = chunks
	b.answerContents = found
	r.all.memory.keep(b, time.Now())
	b.wake(r.raise(found.last, found.next))
	if uint64(found.next) >= r.next.Load() || b.atTail {
		r.blocks.tailBytes = b.readBytes(2 * b.length)
	}
	b.placeSuccessor()
	r.readAhead(b, b.ahead)
}
