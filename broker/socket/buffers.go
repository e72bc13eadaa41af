package socket

import (
	"math/bits"
	"sync"
)

// Pooled read buffers come in powers of two from 4 KiB to 2 MiB. The smallest is enough for a handshake.
// The largest holds a frame of the default frame_max together with its size field.
const (
	bufferBitsMin = 12
	bufferBitsMax = 21
)

// buffer is a pooled read buffer. Its slice always has the full length.
type buffer struct{ bytes []byte }

// bufferPools has one pool for each size.
type bufferPools [bufferBitsMax - bufferBitsMin + 1]sync.Pool

var buffers bufferPools

// take returns a buffer of bufferSize(size) bytes.
func (pools *bufferPools) take(size int) *buffer {
	if size > 1<<bufferBitsMax {
		return &buffer{bytes: make([]byte, size)}
	}
	class := bufferClass(size)
	if pooled, ok := pools[class].Get().(*buffer); ok {
		return pooled
	}
	return &buffer{bytes: make([]byte, 1<<(class+bufferBitsMin))}
}

// give returns a buffer to its pool. The caller must not use it afterwards.
func (pools *bufferPools) give(b *buffer) {
	if len(b.bytes) <= 1<<bufferBitsMax {
		pools[bufferClass(len(b.bytes))].Put(b)
	}
}

// BorrowBytes returns an empty slice from the read buffers' pool, with the capacity BorrowedSize(size).
// The caller must not use it after giveBack.
func BorrowBytes(size int) (bytes []byte, giveBack func()) {
	b := buffers.take(size)
	return b.bytes[:0], func() { buffers.give(b) }
}

// BorrowedSize returns the memory that BorrowBytes takes.
func BorrowedSize(size int) int { return bufferSize(size) }

// bufferSize returns the size of the smallest buffer that holds so many bytes.
func bufferSize(size int) int { return max(size, 1<<(bufferClass(size)+bufferBitsMin)) }

func bufferClass(size int) int {
	if size <= 1<<bufferBitsMin {
		return 0
	}
	class := bits.Len(uint(size-1)) - bufferBitsMin
	return min(class, bufferBitsMax-bufferBitsMin)
}

const (
	// outputBytesKept is the largest output buffer that an idle connection keeps.
	outputBytesKept = 4 << 10
	// outputBytesPooled is the largest one in the pool. The next user is charged only for what it fills.
	outputBytesPooled = 1 << 20
)

// outputs pools large, empty output buffers. A sync.Pool needs a pointer to each slice, so holders
// pools these pointers. That way neither taking nor recycling allocates.
var outputs, holders sync.Pool

// TakeOutput returns an empty output buffer from the pool, or nil.
func TakeOutput() []byte {
	holder, ok := outputs.Get().(*[]byte)
	if !ok {
		return nil
	}
	buf := *holder
	*holder = nil
	holders.Put(holder)
	return buf
}

// RecycleOutput puts a large empty buffer into the pool or drops it, and returns nil. It returns a small one as it is.
func RecycleOutput(buf []byte) []byte {
	if cap(buf) <= outputBytesKept {
		return buf
	}
	if cap(buf) > outputBytesPooled {
		return nil
	}
	holder, ok := holders.Get().(*[]byte)
	if !ok {
		holder = new([]byte)
	}
	*holder = buf[:0]
	outputs.Put(holder)
	return nil
}
