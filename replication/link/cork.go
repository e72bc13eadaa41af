package link

import (
	"errors"
	"net"
	"os"
	"sync"
	"time"
)

// cork buffers TLS records, so that one system call sends many. Until put is called, it
// passes each write through.
type cork struct {
	net.Conn
	mu      sync.Mutex // TLS also writes from reads
	in      bool
	buf     []byte
	timeout time.Duration // see writeAll
}

const corkBytes = 256 << 10

func (c *cork) put(timeout time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.in = true
	c.timeout = timeout
}

func (c *cork) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.in {
		return c.Conn.Write(p)
	}
	c.buf = append(c.buf, p...)
	if len(c.buf) < corkBytes {
		return len(p), nil
	}
	return len(p), c.flush()
}

// Flush sends what was collected.
func (c *cork) Flush() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.flush()
}

func (c *cork) flush() error {
	if len(c.buf) == 0 {
		return nil
	}
	n, err := c.Conn.Write(c.buf)
	if errors.Is(err, os.ErrDeadlineExceeded) { // only the slow path allocates
		err = writeAll(c.Conn, &net.Buffers{c.buf[n:]}, c.timeout)
	}
	c.buf = c.buf[:0]
	return err
}
