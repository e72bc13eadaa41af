package segstore

import (
	"sync"

	"github.com/millrace/millrace/segstore/wal"
)

// copyForLog keeps the bytes that were written since the last Sync, while they are few enough for
// the node's shared write-ahead log.
type copyForLog struct {
	segment *segment
	at      int64   // the position of the bytes
	bytes   *[]byte // nil if there is no copy
}

// copies are pooled, so that an idle stream holds none.
var copies = sync.Pool{New: func() any { return new([]byte) }}

// add notes a run of chunks with a total length, which was written at a position of s.
func (c *copyForLog) add(s *segment, position int64, total int, run []*Chunk) {
	if c.segment != s {
		c.drop()
		c.segment = s
		c.at = position
	}
	if position+int64(total)-c.at > wal.DataBytesMax {
		return
	}
	if c.bytes == nil {
		c.bytes = copies.Get().(*[]byte)
	}
	for _, chunk := range run {
		*c.bytes = append(append(*c.bytes, chunk.Head...), chunk.Data...)
	}
}

// between returns the copy if it covers exactly the bytes [from, to) of s, and nil otherwise. The
// copy falls short if more was written than it may hold, or if the range includes bytes whose
// earlier sync has not finished.
func (c *copyForLog) between(s *segment, from, to int64) []byte {
	if c.bytes == nil || c.segment != s || c.at != from || c.at+int64(len(*c.bytes)) != to {
		return nil
	}
	return *c.bytes
}

func (c *copyForLog) drop() {
	if c.bytes != nil {
		*c.bytes = (*c.bytes)[:0]
		copies.Put(c.bytes)
	}
	*c = copyForLog{}
}
