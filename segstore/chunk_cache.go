package segstore

import (
	"sync"

	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/chunk"
)

// cacheBytesDefault bounds the chunks that a node keeps in memory for readers
// at the tails.
const cacheBytesDefault = 64 << 20

// cache keeps the newest chunks of all logs of a node, oldest out first, so
// that readers at a tail never touch the disk.
type cache struct {
	// mu guards everything below and the cachedLogs.
	mu    sync.Mutex
	max   int64
	used  int64
	order ring.Queue[*cachedLog] // one entry for each chunk put, oldest first
	old   int                    // entries at the front of order that the last ExpireCache left
	stats CacheStats
}

// CacheStats counts a cache's work since the store was opened.
type CacheStats struct {
	Bytes, BytesMax int64
	Chunks          int
	Hits, Misses    uint64
}

// cachedLog is one log's share.
// Invariant: chunks have consecutive LSNs, and order holds at least as many
// entries for this log as it has chunks.
type cachedLog struct {
	chunks ring.Queue[*Chunk]
}

// logCache is the cache as one log uses it.
type logCache struct {
	shared *cache
	own    cachedLog
}

func (c *logCache) put(ch *Chunk)            { c.shared.put(&c.own, ch) }
func (c *logCache) get(lsn chunk.LSN) *Chunk { return c.shared.get(&c.own, lsn) }
func (c *logCache) clear()                   { c.shared.truncate(&c.own, 0) }

// put retains and adds a log's newest chunk.
func (c *cache) put(l *cachedLog, ch *Chunk) {
	if ch.memory() > c.max {
		return
	}
	ch.Retain()
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := l.chunks.Len(); n > 0 && (*l.chunks.At(n - 1)).Header.LSN+1 != ch.Header.LSN {
		c.drop(l, 0)
	}
	l.chunks.Push(ch)
	c.order.Push(l)
	c.used += ch.memory()
	c.stats.Chunks++
	for c.used > c.max {
		c.evict()
	}
}

// evict drops the oldest cached chunk. The eviction queue names only the log, and a truncation
// leaves its entries in place. An entry for a truncated chunk therefore evicts that log's oldest
// remaining chunk, if there is one.
func (c *cache) evict() {
	l := c.order.Pop()
	c.old = max(c.old-1, 0)
	if l.chunks.Len() > 0 {
		c.forget(l.chunks.Pop())
	}
}

// ExpireCache drops the chunks that were already cached at the last call, and returns the
// bytes that remain. A reader that is so far behind reads from the files.
func (s *Store) ExpireCache() int64 {
	for s.cache.expireOne() {
	}
	return s.cache.snapshot().Bytes
}

// expireOne evicts one old chunk, so that appends never wait long for the lock. If none is
// left, it marks all chunks as old and returns false.
func (c *cache) expireOne() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.old == 0 {
		c.old = c.order.Len()
		return false
	}
	c.evict()
	return true
}

func (c *cache) forget(ch *Chunk) {
	c.used -= ch.memory()
	c.stats.Chunks--
	ch.Release()
}

// get returns a chunk that the caller must release, or nil.
func (c *cache) get(l *cachedLog, lsn chunk.LSN) *Chunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	if n := l.chunks.Len(); n > 0 {
		first := (*l.chunks.At(0)).Header.LSN
		if lsn >= first && lsn < first+chunk.LSN(n) {
			ch := *l.chunks.At(int(lsn - first))
			ch.Retain()
			c.stats.Hits++
			return ch
		}
	}
	c.stats.Misses++
	return nil
}

// truncate drops a log's chunks above an LSN.
func (c *cache) truncate(l *cachedLog, above chunk.LSN) {
	c.mu.Lock()
	defer c.mu.Unlock()
	keep := 0
	if n := l.chunks.Len(); n > 0 {
		if first := (*l.chunks.At(0)).Header.LSN; above+1 > first {
			keep = min(n, int(above+1-first))
		}
	}
	c.drop(l, keep)
}

// drop lets all but a log's first keep chunks go. mu is held.
func (c *cache) drop(l *cachedLog, keep int) {
	for l.chunks.Len() > keep {
		c.forget(l.chunks.PopLast())
	}
}

func (c *cache) snapshot() CacheStats {
	c.mu.Lock()
	defer c.mu.Unlock()
	s := c.stats
	s.Bytes = c.used
	s.BytesMax = c.max
	return s
}
