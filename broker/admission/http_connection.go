package admission

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"
)

// httpConnection is one connection to an HTTP port.
type httpConnection struct {
	net.Conn
	guard   *HTTPGuard
	address netip.Addr
	account *Account
	// waits is when the node began to wait for the client, in Unix nanoseconds. It is 0
	// while the client waits for the node.
	waits atomic.Int64

	// The first Read sets these, under the server's deadline for a request's header.
	input    io.Reader
	proxied  bool
	inputErr error

	reading  sync.Mutex // guards received and closed
	received int        // bytes of the present request
	closed   bool

	writing sync.Mutex // guards the send timeout
	timeout *SendTimeout
	ended   sync.Once
}

// before reports whether this connection should be closed before another. The one that has
// kept the node waiting longest goes first. Those that wait for the node go last.
func (c *httpConnection) before(other *httpConnection) bool {
	a := c.waits.Load()
	b := other.waits.Load()
	return a != 0 && (b == 0 || a < b)
}

// requestBytesMax is the most memory that one request is charged to its connection. A handler that accepts a larger
// body must bound that memory itself.
const requestBytesMax = 2 * HeaderBytesMax

// Read charges the account for the request.
func (c *httpConnection) Read(b []byte) (int, error) {
	if c.input == nil && c.inputErr == nil {
		c.input, c.proxied, c.inputErr = c.guard.SkipHeader(c.Conn)
	}
	if c.inputErr != nil {
		return 0, c.inputErr
	}
	n, err := c.input.Read(b)
	c.reading.Lock()
	defer c.reading.Unlock()
	if n > 0 && !c.closed {
		c.received = min(c.received+n, requestBytesMax)
		c.account.Hold(Received, c.received)
	}
	return n, err
}

func (c *httpConnection) forgetRequest() {
	c.reading.Lock()
	defer c.reading.Unlock()
	c.received = 0
	c.account.Hold(Received, 0)
}

// Write sends bytes for as long as the client goes on reading.
func (c *httpConnection) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	was := c.waits.Swap(time.Now().UnixNano())
	defer c.waits.Store(was)
	for c.timeout.Begin(); len(b) > 0; {
		if err := c.SetWriteDeadline(c.timeout.Deadline()); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(b)
		written += n
		b = b[n:]
		if err != nil && !c.timeout.Left(n, err) {
			return written, err
		}
	}
	return written, nil
}

// CloseWrite half-closes the connection. The server calls it before closing a connection
// with an unread request, so that the client still gets the answer.
func (c *httpConnection) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return nil
	}
	return half.CloseWrite()
}

// Close ends the connection.
func (c *httpConnection) Close() error {
	c.ended.Do(func() {
		c.guard.remove(c)
		c.reading.Lock()
		defer c.reading.Unlock()
		c.closed = true
		c.account.Close()
	})
	return c.Conn.Close()
}

// drop closes the socket from another goroutine. The owner notices and calls Close.
func (c *httpConnection) drop() { _ = c.Conn.Close() }
