package protocol

import (
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/chunk"
)

// backlog holds, for each chunk above the commit that the replica has seen since it started,
// where its records end and how many bytes it has.
type backlog struct {
	marks ring.Queue[mark]
	first chunk.LSN // LSN of the oldest entry
	bytes int64     // the total size of all entries
}

type mark struct {
	next  chunk.Offset
	bytes uint32
}

// push adds a chunk. After a compacted range it starts over, because everything up to a compacted range is
// committed.
func (b *backlog) push(c *Chunk) {
	if b.marks.Len() == 0 || c.LSN != b.first+chunk.LSN(b.marks.Len()) {
		b.marks.Clear()
		b.bytes = 0
		b.first = c.LSN
	}
	b.marks.Push(mark{c.Next(), c.Bytes})
	b.bytes += int64(c.Bytes)
}

// release drops the chunks up to n and returns the offset after their records. ok is false
// if there were none.
func (b *backlog) release(n chunk.LSN) (next chunk.Offset, ok bool) {
	for b.marks.Len() > 0 && b.first <= n {
		m := b.marks.Pop()
		next = m.next
		ok = true
		b.bytes -= int64(m.bytes)
		b.first++
	}
	return next, ok
}

// truncate drops what lies above n.
func (b *backlog) truncate(n chunk.LSN) {
	for b.marks.Len() > 0 && b.first+chunk.LSN(b.marks.Len())-1 > n {
		b.bytes -= int64(b.marks.PopLast().bytes)
	}
}
