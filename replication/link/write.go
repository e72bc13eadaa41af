package link

import (
	"errors"
	"net"
	"os"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

var noTime time.Time

// writer holds the buffers that write reuses between batches.
type writer struct {
	batch   []item
	control []byte
	runs    net.Buffers // the batch's byte slices; WriteTo consumes the copy in unsent
	unsent  net.Buffers
	staged  []byte
}

// write sends what is queued until the connection breaks; it returns why.
func (c *conn) write() error {
	w := &writer{}
	every := time.NewTicker(c.b.peer.links.config.HeartbeatEvery)
	defer every.Stop()
	if c.cork != nil {
		c.cork.put(c.b.peer.links.config.HeartbeatTimeout)
	}
	for {
		select {
		case <-c.wake:
		case <-every.C:
			c.tick()
		case <-c.b.broken:
			return c.b.err
		}
		for {
			more, err := c.flush(w)
			if err != nil {
				return err
			}
			if !more {
				break
			}
			select {
			case <-every.C: // requests must also expire on a connection that is never idle
				c.tick()
			default:
			}
		}
	}
}

// tick returns the flow-control credit for processed bytes, sends a heartbeat if the
// connection was idle, and expires requests. Idle streams cost it nothing.
func (c *conn) tick() {
	c.mu.Lock()
	c.flow.tick(func(s chunk.Incarnation, n int) {
		c.control = appendControl(c.control, &control{kind: kindCredit, stream: s, bytes: uint32(n)})
	})
	if !c.written.Swap(false) && len(c.control) == 0 {
		c.control = appendControl(c.control, &control{kind: kindHeartbeat})
	}
	c.mu.Unlock()
	if c.carriesRequests {
		c.expire(time.Now())
	}
}

// flush writes one batch; it returns false if the queue was empty.
func (c *conn) flush(w *writer) (bool, error) {
	c.mu.Lock()
	w.control, c.control = c.control, w.control[:0]
	w.batch = c.queue.batch(w.batch[:0])
	if c.waits { // the writer goes on until nothing is left
		c.later.Stop()
		c.waits = false
	}
	c.mu.Unlock()
	if len(w.control)+len(w.batch) == 0 {
		return false, nil
	}
	bytes := w.gather()
	config := &c.b.peer.links.config
	err := c.net.SetWriteDeadline(frameDeadline(config.HeartbeatTimeout, bytes))
	if err == nil {
		err = c.put(w)
	}
	c.written.Store(true)
	for i := range w.batch {
		if h := w.batch[i].held; h != nil {
			h.Release()
		}
	}
	c.mu.Lock()
	up := c.queue.done(w.batch)
	c.mu.Unlock()
	clear(w.batch)
	clear(w.runs)
	for _, s := range up {
		c.b.peer.links.handler.StreamUp(c.b.peer.node, s)
	}
	c.b.peer.links.sent.Add(int64(bytes))
	return true, err
}

// gather lists the batch's runs of bytes, in order.
func (w *writer) gather() (bytes int) {
	w.runs = w.runs[:0]
	add := func(p []byte) {
		if len(p) > 0 {
			w.runs = append(w.runs, p)
			bytes += len(p)
		}
	}
	add(w.control)
	for i := range w.batch {
		it := &w.batch[i]
		add(it.header[:it.size])
		add(it.large)
		add(it.head)
		add(it.data)
	}
	return bytes
}

// stagedMax bounds the small slices that are joined for TLS, which writes one slice at a
// time.
const stagedMax = 16 << 10

// put writes the batch. Without TLS that is one vectored write. With TLS it joins small
// slices first.
func (c *conn) put(w *writer) error {
	if c.plain {
		w.unsent = w.runs
		return writeAll(c.net, &w.unsent, c.b.peer.links.config.HeartbeatTimeout)
	}
	w.staged = w.staged[:0]
	for _, p := range w.runs {
		if len(w.staged)+len(p) > stagedMax && len(w.staged) > 0 {
			if _, err := c.net.Write(w.staged); err != nil {
				return err
			}
			w.staged = w.staged[:0]
		}
		if len(p) < stagedMax {
			w.staged = append(w.staged, p...)
			continue
		}
		if _, err := c.net.Write(p); err != nil {
			return err
		}
	}
	if len(w.staged) > 0 {
		if _, err := c.net.Write(w.staged); err != nil {
			return err
		}
	}
	return c.cork.Flush()
}

// writeAll extends the write deadline by the timeout for as long as the peer takes bytes. It must run
// below TLS, which can't go on after a timeout.
func writeAll(conn net.Conn, unsent *net.Buffers, timeout time.Duration) error {
	for extended := false; ; extended = true {
		// The first attempt proves no stall: the kernel wakes a writer only when much of its buffer is free.
		n, err := unsent.WriteTo(conn)
		if stalled := extended && n == 0; stalled || !errors.Is(err, os.ErrDeadlineExceeded) {
			return err
		}
		if err := conn.SetWriteDeadline(time.Now().Add(timeout)); err != nil {
			return err
		}
	}
}
