package socket

import (
	"crypto/tls"
	"net"
	"os"
	"sync"
)

// cork sits between TLS and the socket. TLS writes one record at a time; cork collects the records
// of a flush, so that they leave in one system call. It is off during the handshake and the close.
// TLS also writes from within a read, to reply to a key update. Such replies leave with the next flush.
type cork struct {
	net.Conn

	// Only the goroutine that reads uses these.
	pause       *readPause // nil until the connection has a Reader
	refusesRead bool       // see readReceived

	mu      sync.Mutex // guards the fields below
	on      bool
	records []byte
	writing bool  // a Writer is at work, so new records are its output
	replies int   // bytes of records that TLS wrote by itself
	failed  error // once set, reads and the Writer's writes return it
}

const (
	// recordBytesMax is how many bytes of records are collected before they are sent.
	recordBytesMax = 256 << 10
	// replyBytesMax bounds the collected replies, which a client can cause without logging in.
	// It allows about 2,400 key updates. An honest client makes one in many gigabytes.
	replyBytesMax = 64 << 10
	// tlsPiece is how much is passed to TLS at once.
	tlsPiece = 64 << 10
)

func (c *cork) Write(p []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case !c.on:
		return c.Conn.Write(p)
	case c.writing && c.failed != nil:
		return 0, c.failed
	case !c.writing && c.replies+len(p) > replyBytesMax:
		c.failed = ErrKeyUpdates // the next read returns it; TLS would not report an error from here
		return len(p), nil
	case !c.writing:
		c.replies += len(p)
	}
	c.records = append(c.records, p...)
	return len(p), nil
}

// Read fails once too many replies have piled up.
func (c *cork) Read(p []byte) (int, error) {
	c.mu.Lock()
	failed := c.failed
	c.mu.Unlock()
	if failed != nil {
		return 0, failed
	}
	if c.refusesRead {
		return 0, os.ErrDeadlineExceeded // the only kind of error after which TLS reads on
	}
	if c.pause == nil {
		return c.Conn.Read(p)
	}
	c.pause.beforeRead()
	n, err := c.Conn.Read(p)
	c.pause.afterRead(n, len(p))
	return n, err
}

// readReceived reads only what TLS has taken from the socket already, so it never waits. TLS repeats an
// error at the next read.
func readReceived(secure *tls.Conn, p []byte) int {
	below, ok := secure.NetConn().(*cork)
	if !ok {
		return 0
	}
	below.refusesRead = true
	n, _ := secure.Read(p)
	below.refusesRead = false
	return n
}

func (c *cork) set(on bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.on = on
}

// begin starts a write of the given size, and end ends it.
func (c *cork) begin(bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writing = true
	if len(c.records) > 0 || cap(c.records) >= bytes {
		return
	}
	if buf := TakeOutput(); buf != nil {
		c.records = buf
	}
}

func (c *cork) end() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.writing = false
}

func (c *cork) full() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.records) >= recordBytesMax
}

// drain sends the collected records. It holds the lock meanwhile, which keeps the records in order.
func (c *cork) drain(send func([]byte) error) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.records) == 0 {
		return nil
	}
	err := send(c.records)
	c.records = RecycleOutput(c.records[:0])
	c.replies = 0
	return err
}

// writeTLS encrypts the pieces and writes them with as few system calls as possible.
func (w *Writer) writeTLS(pieces ...[]byte) error {
	c := w.conn
	size := 0
	for _, p := range pieces {
		size += len(p)
	}
	c.cork.begin(size)
	defer c.cork.end()
	for _, p := range pieces {
		for len(p) > 0 {
			n := min(len(p), tlsPiece)
			if _, err := c.tls.Write(p[:n]); err != nil {
				return err
			}
			p = p[n:]
			if !c.cork.full() {
				continue
			}
			if err := c.cork.drain(w.writeRecords); err != nil {
				return err
			}
		}
	}
	return c.cork.drain(w.writeRecords)
}

func (w *Writer) writeRecords(records []byte) error {
	w.records[0] = records
	w.left = w.records[:]
	defer clear(w.records[:])
	return w.writeOrSpool()
}
