package segstore

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
)

// Chunk is a pooled, reference-counted chunk in memory. Its owner fills it, from a Builder
// or from a leader's frame, and appends it. After that its bytes never change. The cache,
// replication links and deliveries each hold a reference. The last Release returns the
// buffers to the pool.
//
//	c := segstore.NewChunk(bytes)
//	builder.Reset(c.Head, c.Data)
//	…
//	c.Head, c.Data, c.Header = builder.Finish(&meta)
//	err := log.Append(c)
//	c.Release()
type Chunk struct {
	Header chunk.Header
	Head   []byte
	Data   []byte

	refs atomic.Int32
	// These locate the chunk on disk, once the log has written it.
	segment  *segment
	position int64
}

// dataClasses are the capacities of pooled data buffers, in bytes. The cache charges a chunk
// by capacity, so small chunks need small buffers. The second line is for readers' blocks, which hold
// a chunk with its head, up to the largest that a packed entry converts to. Without a class, each
// reader of such a chunk would allocate megabytes, faster than the garbage collector frees them.
var dataClasses = [...]int{
	0, 1 << 10, 4 << 10, 16 << 10, 64 << 10, 256 << 10, chunk.DataLengthTarget,
	chunk.DataLengthTarget + headPooledMax, 3<<19 + headPooledMax, 2<<20 + headPooledMax, 3<<20 + headPooledMax, dataPooledMax,
}

const dataPooledMax = 2*chunk.PackedWeightMax + headPooledMax

// headPooledMax bounds the head buffers that are kept for reuse. Large heads, such as those
// with a snapshot of all stored offsets, are rare.
const headPooledMax = 64 << 10

var chunkPools [len(dataClasses)]sync.Pool

// NewChunk returns an empty chunk with capacity for dataBytes. The caller holds its one reference.
func NewChunk(dataBytes int) *Chunk {
	class := classFor(dataBytes)
	if class < 0 {
		c := &Chunk{Data: make([]byte, 0, dataBytes)}
		c.refs.Store(1)
		return c
	}
	c, _ := chunkPools[class].Get().(*Chunk)
	if c == nil {
		c = &Chunk{}
		if n := dataClasses[class]; n > 0 {
			c.Data = make([]byte, 0, n)
		}
	}
	c.refs.Store(1)
	return c
}

// classFor returns the smallest class that holds n bytes, −1 if none does.
func classFor(n int) int {
	for i, size := range dataClasses {
		if n <= size {
			return i
		}
	}
	return -1
}

// Retain adds a reference. The caller must hold one already.
func (c *Chunk) Retain() {
	if c.refs.Add(1) <= 1 {
		panic("segstore: Retain of a released chunk")
	}
}

// Release drops a reference. Nobody may touch the chunk after the last one.
func (c *Chunk) Release() {
	switch n := c.refs.Add(-1); {
	case n > 0:
		return
	case n < 0:
		panic("segstore: Release without a count")
	}
	c.Header = chunk.Header{}
	c.segment = nil
	c.position = 0
	c.Head = c.Head[:0]
	c.Data = c.Data[:0]
	if cap(c.Head) > headPooledMax {
		c.Head = nil
	}
	// A buffer that has grown goes to the class it can fully serve; one beyond
	// the classes is left to the garbage collector.
	for class := len(dataClasses) - 1; class >= 0; class-- {
		if n := cap(c.Data); n >= dataClasses[class] && n <= dataPooledMax {
			chunkPools[class].Put(c)
			return
		}
	}
}

// memory returns the capacity of the chunk's buffers.
func (c *Chunk) memory() int64 { return int64(cap(c.Head)) + int64(cap(c.Data)) }

// Delivery returns what a Deliver frame carries, in two runs: the client header
// and the data.
func (c *Chunk) Delivery() (clientHeader, data []byte) {
	return chunk.ClientHeaderOf(c.Head), c.Data
}
