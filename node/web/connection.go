package web

import (
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/budget"
)

// connection is one client's of an HTTP port.
type connection struct {
	net.Conn
	guard   *Guard
	address netip.Addr
	account *budget.Account
	// waits is since when the node waits for the client, in Unix nanoseconds; 0: it is
	// the client who waits.
	waits atomic.Int64

	writing  sync.Mutex // guards patience
	patience *budget.Patience
	ended    sync.Once
}

// before tells whether the connection is to be closed rather than another one: whoever
// keeps the node waiting goes before those who wait for it, the longest first.
func (c *connection) before(other *connection) bool {
	a, b := c.waits.Load(), other.waits.Load()
	return a != 0 && (b == 0 || a < b)
}

// Write sends bytes for as long as the client goes on reading.
func (c *connection) Write(b []byte) (written int, err error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	was := c.waits.Swap(time.Now().UnixNano())
	defer c.waits.Store(was)
	for c.patience.Begin(); len(b) > 0; {
		if err := c.SetWriteDeadline(c.patience.Deadline()); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(b)
		written, b = written+n, b[n:]
		if err != nil && !c.patience.Left(n, err) {
			return written, err
		}
	}
	return written, nil
}

// CloseWrite says that nothing follows. The server does so before it ends a connection
// whose request it has not read, so that the client gets the answer.
func (c *connection) CloseWrite() error {
	half, ok := c.Conn.(interface{ CloseWrite() error })
	if !ok {
		return nil
	}
	return half.CloseWrite()
}

// Close ends the connection.
func (c *connection) Close() error {
	c.ended.Do(func() {
		c.guard.remove(c)
		c.account.Close()
	})
	return c.Conn.Close()
}

// drop closes the connection for others. Its owner finds out and calls Close.
func (c *connection) drop() { _ = c.Conn.Close() }
