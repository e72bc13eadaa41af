package kafka

import (
	"math/bits"
	"runtime"
	"sync"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/wait"
)

// pooledBits makes a full answer to a Fetch the largest pooled buffer.
const pooledBits = 22

// buffers has a pool for each power of two.
var buffers [pooledBits + 1]sync.Pool

func bufferClass(size int) int { return bits.Len(uint(size - 1)) }

// bufferSize returns the capacity that takeBuffer gives for a positive size.
func bufferSize(size int) int {
	if class := bufferClass(size); class <= pooledBits {
		return 1 << class
	}
	return size
}

// takeBuffer returns an empty buffer. The caller has reserved its memory.
func takeBuffer(size int) *[]byte {
	if class := bufferClass(size); class <= pooledBits {
		if pooled, ok := buffers[class].Get().(*[]byte); ok {
			return pooled
		}
	}
	return new(make([]byte, 0, bufferSize(size)))
}

func giveBuffer(b *[]byte) {
	if class := bufferClass(cap(*b)); class <= pooledBits {
		buffers[class].Put(b)
	}
}

// charge is the memory that a connection holds for one use. Unlike the Account, several goroutines may change it.
type charge struct {
	account *admission.Account
	use     admission.Use

	mu    sync.Mutex
	bytes int
}

// add counts more bytes, or fewer if they are negative.
func (c *charge) add(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bytes += bytes
	c.account.Hold(c.use, c.bytes)
	if bytes < 0 {
		c.account.Progress(c.use)
	}
}

func (c *charge) held() int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.bytes
}

// decodersMax bounds the decompressors and large decodings that run at once on a node, because the libraries
// allocate outside the memory budget.
const decodersMax = 4

// decoders holds a token for each of them.
type decoders chan struct{}

func newDecoders() decoders { return make(decoders, min(runtime.GOMAXPROCS(0), decodersMax)) }

// run waits for a token, and calls decode, which must not wait for anything.
func (d decoders) run(w *wait.Waiter, decode func() error) error {
	select {
	case d <- struct{}{}:
		defer func() { <-d }()
		return decode()
	case <-w.Closed:
		return wait.ErrClosed
	}
}
