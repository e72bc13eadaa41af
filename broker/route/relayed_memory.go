package route

import (
	"container/list"
	"time"
)

// blockMemory bounds the blocks of chunks that a node's ConsumerLogs have fetched from other nodes. It needs consumerLogs.mu.
//
// No Reader pins a block, so stalled consumers can't stop the others. If the least recently used block
// simply went, a crowd of Readers would evict each other's blocks before any was read. So a block
// that no Reader has finished stays for holdFor, and reads queue meanwhile.
type blockMemory struct {
	max, used int64

	unread     list.List // the blocks that no Reader has finished, by arrival
	spent      list.List // the others, by last use
	spentBytes int64
}

const (
	// holdFor gives a woken Reader time to read its block before that can be evicted.
	holdFor = 250 * time.Millisecond
	// keepFor is how long an unused block stays while no other block needs its memory.
	keepFor = 5 * time.Second
	// blockOverhead is the memory of a block beside its buffer.
	blockOverhead = 512
)

// reserve finds memory for a block's buffer. A chunk that is larger than all the memory gets it alone.
func (m *blockMemory) reserve(b *block, bytes int, now time.Time) bool {
	for m.used > 0 && m.used+int64(bytes)+blockOverhead > m.max {
		victim := m.victim(now)
		if victim == nil {
			return false
		}
		victim.drop()
	}
	m.charge(b, int64(bytes)+blockOverhead)
	return true
}

func (m *blockMemory) charge(b *block, bytes int64) {
	m.used += bytes - b.charged
	b.charged = bytes
}

// victim returns the block to evict next, or nil if none may go.
func (m *blockMemory) victim(now time.Time) *block {
	spent := frontOf(&m.spent)
	unread := frontOf(&m.unread)
	if unread == nil || now.Sub(unread.came) < holdFor || spent != nil && !spent.used.After(unread.used) {
		return spent
	}
	return unread
}

func frontOf(l *list.List) *block {
	if e := l.Front(); e != nil {
		return e.Value.(*block)
	}
	return nil
}

// hasSpare reports whether reading ahead would take nothing from other Readers. Blocks of stalled Readers
// count as free memory.
func (m *blockMemory) hasSpare() bool {
	oldest := frontOf(&m.unread)
	return m.used-m.spentBytes < m.max/2 || oldest != nil && time.Since(oldest.used) >= briskWithin
}

// keep counts a block that has arrived.
func (m *blockMemory) keep(b *block, now time.Time) {
	m.charge(b, int64(cap(b.data.Data))+blockOverhead)
	b.came = now
	b.used = now
	m.link(b, &m.unread)
}

// touch notes that a Reader takes a block.
func (m *blockMemory) touch(b *block, now time.Time) {
	b.used = now
	if b.list == &m.spent {
		m.spent.MoveToBack(b.place)
	}
}

// spend notes that a Reader has finished a block.
func (m *blockMemory) spend(b *block, now time.Time) {
	if b.list == &m.unread {
		b.used = now
		m.link(b, &m.spent)
	}
}

func (m *blockMemory) free(b *block) {
	m.link(b, nil)
	m.charge(b, 0)
}

// link moves a block to the end of a list, or with nil out of its list.
func (m *blockMemory) link(b *block, to *list.List) {
	if b.list == &m.spent {
		m.spentBytes -= b.charged
	}
	if b.list != nil {
		b.list.Remove(b.place)
	}
	b.list = to
	if to != nil {
		b.place = to.PushBack(b)
	}
	if to == &m.spent {
		m.spentBytes += b.charged
	}
}

// expire drops the blocks that no Reader has used for keepFor.
func (m *blockMemory) expire(now time.Time) {
	for b := frontOf(&m.spent); b != nil && now.Sub(b.used) >= keepFor; b = frontOf(&m.spent) {
		b.drop()
	}
	for e := m.unread.Front(); e != nil; {
		b := e.Value.(*block)
		e = e.Next()
		if now.Sub(b.used) >= keepFor {
			b.drop()
		}
	}
}
