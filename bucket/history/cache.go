package history

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Private buffers would be lost whenever a reader's credit ends, and a cache of whole 8 MiB parts would serve
// only a few readers. So the cache holds small blocks, and each reader may have a share of half of it
// fetched ahead. Blocks that a reader has finished are evicted first. The others stay for guardedFor at
// least, and loads queue for their memory in order.

const (
	// blockBytes is the size of a block, unless one chunk is larger.
	blockBytes = 256 << 10
	// blockOverhead is what a block counts beside its data.
	blockOverhead = 1 << 10
	// A reader fetches loadBytes at once, or more if it is fast. Its share may lower that to loadBytesMin.
	loadBytes    = 512 << 10
	loadBytesMin = 64 << 10
	// guardedFor protects an unread block from eviction, so that the reader that waited for it gets it.
	guardedFor = time.Second
	// memoryPollEvery is how often the first load in the queue looks for memory.
	memoryPollEvery = 10 * time.Millisecond
	// unusedFor is the time after which an unused block is evicted.
	unusedFor = 2 * time.Minute
	// censusEvery is the period in which the cache counts its active readers, to divide read-ahead among them.
	censusEvery = 5 * time.Second
	// A node has one request under way for every requestMemory of its cache, within bounds.
	requestMemory = 6 << 20
	requestsMin   = 4
	requestsMax   = 64
)

// cache holds the blocks of all streams.
type cache struct {
	context  context.Context
	bytesMax int64
	began    time.Time
	requests chan struct{} // a token for each request to the store
	turn     chan struct{} // its token lets a load look for memory
	received atomic.Uint64 // the bytes that all loads have downloaded
	// misses counts the lookups that have found no part, by a hash of the stream. The next list then reads a folder anew.
	misses [256]atomic.Uint64

	mu            sync.Mutex // guards the fields below, and those of part indexes, parts, blocks and requests
	bytes         int64
	spent, unread list.List // of *block; the least recently used is first
	indexes       map[label]*partIndex
	listed        int // parts that were added since the part indexes were tidied
	waiting       int // requests

	census              int64 // the number of the current period of censusEvery
	readers, lastCensus int64
}

// block is a run of verified chunks of one part.
type block struct {
	part       *part
	from, next chunk.Offset
	// before is the timestamp of the part's previous chunk or 0, and newest that of the block's last.
	before, newest chunk.Timestamp
	start, end     int64 // in the part

	data    *segstore.Chunk // nil once the block is evicted
	element *list.Element
	in      *list.List
	used    time.Time
	pace    pace // the speed of the last reader that took the block
}

// has reports whether the wanted chunk is in the block. It reads only fields that never change.
func (b *block) has(w wantedChunk) bool {
	return b.next > w.from && (b.newest >= w.since || b.next == b.part.Next) && (b.from <= w.from || b.before < w.since)
}

func newCache(ctx context.Context, bytesMax int64) *cache {
	return &cache{
		context: ctx, bytesMax: bytesMax, began: time.Now(), indexes: map[label]*partIndex{},
		requests: make(chan struct{}, min(max(bytesMax/requestMemory, requestsMin), requestsMax)), turn: make(chan struct{}, 1),
	}
}

func (c *cache) stats() (bytes int64, waiting int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes, c.waiting
}

// allot counts a reader as active. It returns how many bytes should lie ready before the reader,
// and how many to fetch at once.
func (c *cache) allot(p *pace, now time.Time) (ahead, load int64) {
	if census := 1 + int64(now.Sub(c.began)/censusEvery); census != c.census {
		c.lastCensus = 0
		if census == c.census+1 {
			c.lastCensus = c.readers
		}
		c.census = census
		c.readers = 0
	}
	if p.census != c.census {
		p.census = c.census
		c.readers++
	}
	share := c.bytesMax / 2 / max(c.readers, c.lastCensus, 1)
	ahead = min(p.perSecond(now), share) / 2 // one load may come on top
	load = max(ahead, min(loadBytes, share), loadBytesMin)
	if ahead < loadBytes/2 {
		return 0, load
	}
	return ahead, load
}

// find returns the cached block with the wanted chunk, or nil. It looks first in the part hint, which may be nil.
func (c *cache) find(l label, hint *part, w wantedChunk) *block {
	if w.since > 0 {
		return nil // a reader that seeks a time needs a search to find the part
	}
	if hint != nil {
		if b := hint.find(w); b != nil {
			return b
		}
	}
	if p := c.indexes[l].holding(w.from); p != nil {
		return p.find(w)
	}
	return nil
}

// readAhead starts the loads after which so many bytes follow a block. It stops at the log's start.
func (c *cache) readAhead(b *block, bytes int64, below chunk.Offset) {
	p := b.part
	at := b.next
	position := b.end
	index := b.part.index
	if time.Now().Before(index.quietUntil) {
		return
	}
	for ahead := int64(0); ahead < bytes && at < below; {
		if at == p.Next {
			p = c.indexes[index.label].holding(at)
			if p == nil {
				c.listAhead(index, at, below)
				return
			}
			position = 0
		}
		if b := p.find(wantedChunk{from: at}); b != nil {
			ahead += b.end - b.start
			at = b.next
			position = b.end
			continue
		}
		if p.loading == nil {
			c.start(p, wantedChunk{from: at}, max(bytes, loadBytes))
		}
		if l := p.loading; l.end < p.Size || l.want.from > at {
			return
		}
		ahead += p.Size - position
		at = p.Next
	}
}

// reserve waits for the memory of a block. A block larger than the whole cache gets memory once the cache is empty.
func (c *cache) reserve(bytes int) (*segstore.Chunk, error) {
	if err := enter(c.context, c.turn); err != nil {
		return nil, err
	}
	defer func() { <-c.turn }()
	for !c.evictFor(int64(segstore.BlockBytes(bytes)) + blockOverhead) {
		if !wait.Sleep(c.context, memoryPollEvery) {
			return nil, c.context.Err()
		}
	}
	return segstore.NewBlock(segstore.BlockBytes(bytes)), nil
}

// enter waits for a token.
func enter(ctx context.Context, tokens chan struct{}) error {
	select {
	case tokens <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

func (c *cache) evictFor(bytes int64) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.bytes > 0 && c.bytes+bytes > c.bytesMax {
		if !c.evictOldest(&c.spent, 0) && !c.evictOldest(&c.unread, guardedFor) {
			return false
		}
	}
	c.bytes += bytes
	return true
}

// evictOldest reports whether the list has a block that was unused for so long.
func (c *cache) evictOldest(blocks *list.List, unused time.Duration) bool {
	if blocks.Len() == 0 {
		return false
	}
	b := blocks.Front().Value.(*block)
	if time.Since(b.used) < unused {
		return false
	}
	blocks.Remove(b.element)
	b.part.blocks = slices.DeleteFunc(b.part.blocks, func(other *block) bool { return other == b })
	c.free(b.data)
	b.data = nil
	return true
}

// free gives back the memory from reserve.
func (c *cache) free(data *segstore.Chunk) {
	c.bytes -= int64(cap(data.Data)) + blockOverhead
	data.Release()
}

// touch marks a block as the most recently used, so that it is evicted last.
func (c *cache) touch(b *block, now time.Time) {
	b.used = now
	b.moveTo(&c.unread)
}

func (c *cache) spend(b *block) {
	if b.data != nil {
		b.moveTo(&c.spent)
	}
}

func (b *block) moveTo(blocks *list.List) {
	if b.in == blocks {
		blocks.MoveToBack(b.element)
		return
	}
	if b.in != nil {
		b.in.Remove(b.element)
	}
	b.in = blocks
	b.element = blocks.PushBack(b)
}

func (c *cache) expire() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.evictOldest(&c.spent, unusedFor) || c.evictOldest(&c.unread, unusedFor) {
	}
	if c.bytes == 0 {
		c.tidy()
	}
}

// retain returns a block's data, which the caller releases, or nil if the block is evicted.
func (c *cache) retain(b *block) *segstore.Chunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	if b.data != nil {
		b.data.Retain()
	}
	return b.data
}
