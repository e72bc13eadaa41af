package broker_test

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

// A test that waits for background work or for a timer runs under synctest.Test. A goroutine that
// waits for a real socket would stop the virtual clock, so such a test gets connections in memory.
// The other tests use TCP.

// inVirtualTime reports whether the caller runs under synctest.Test, whose clock starts in 2000.
func inVirtualTime() bool { return time.Now().Year() == 2000 }

// listen returns a listener on loopback, and the way to connect to it.
func listen(t testing.TB) (listener net.Listener, connect func() (net.Conn, error)) {
	t.Helper()
	if inVirtualTime() {
		l := &memoryListener{accepted: make(chan net.Conn), closed: make(chan struct{})}
		return l, l.connect
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listener, func() (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) }
}

type memoryListener struct {
	accepted chan net.Conn
	closed   chan struct{}
	close    sync.Once
	clients  atomic.Int32 // gives each its own port
}

func loopback(port int) net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: port} }

func (l *memoryListener) Addr() net.Addr { return loopback(5552) }

func (l *memoryListener) connect() (net.Conn, error) {
	up, down, client := newPipe(), newPipe(), loopback(10_000+int(l.clients.Add(1)))
	select {
	case l.accepted <- &memoryConn{in: up, out: down, local: l.Addr(), remote: client}:
		return &memoryConn{in: down, out: up, local: client, remote: l.Addr()}, nil
	case <-l.closed:
		return nil, syscall.ECONNREFUSED
	}
}

func (l *memoryListener) Accept() (net.Conn, error) {
	select {
	case conn := <-l.accepted:
		return conn, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

func (l *memoryListener) Close() error {
	l.close.Do(func() { close(l.closed) })
	return nil
}

// memoryConn is one end of a connection. Unlike net.Pipe it buffers and can be half closed, as TCP does.
type memoryConn struct {
	in, out       *pipe
	local, remote net.Addr
}

func (c *memoryConn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *memoryConn) Write(b []byte) (int, error) { return c.out.write(b) }
func (c *memoryConn) LocalAddr() net.Addr         { return c.local }
func (c *memoryConn) RemoteAddr() net.Addr        { return c.remote }

func (c *memoryConn) CloseWrite() error {
	c.out.change(func() { c.out.writer.closed = true })
	return nil
}

func (c *memoryConn) Close() error {
	c.in.change(func() { c.in.reader.closed = true })
	return c.CloseWrite()
}

func (c *memoryConn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *memoryConn) SetReadDeadline(t time.Time) error {
	c.in.change(func() { c.in.reader.deadline = t })
	return nil
}

func (c *memoryConn) SetWriteDeadline(t time.Time) error {
	c.out.change(func() { c.out.writer.deadline = t })
	return nil
}

// pipeBytes is how much a connection in memory buffers in each direction.
const pipeBytes = 64 << 10

// pipe is one direction of a connection.
type pipe struct {
	mu             sync.Mutex // guards the fields below
	changed        sync.Cond
	buffer         bytes.Buffer
	reader, writer pipeEnd
	reset          bool // the writer has learned that the reader is closed
}

type pipeEnd struct {
	closed   bool
	deadline time.Time
}

func (e *pipeEnd) err() error {
	switch {
	case e.closed:
		return net.ErrClosed
	case !e.deadline.IsZero() && !time.Now().Before(e.deadline):
		return os.ErrDeadlineExceeded
	}
	return nil
}

func newPipe() *pipe {
	p := &pipe{}
	p.changed.L = &p.mu
	return p
}

func (p *pipe) change(do func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	do()
	p.changed.Broadcast()
}

// await waits for a change or for the deadline of one end. mu is held.
func (p *pipe) await(end *pipeEnd) {
	if !end.deadline.IsZero() {
		defer time.AfterFunc(time.Until(end.deadline), func() { p.change(func() {}) }).Stop()
	}
	p.changed.Wait()
}

func (p *pipe) read(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; p.reader.err() == nil; p.await(&p.reader) {
		if p.buffer.Len() > 0 {
			p.changed.Broadcast()
			return p.buffer.Read(b)
		}
		if p.writer.closed {
			return 0, io.EOF
		}
	}
	return 0, p.reader.err()
}

func (p *pipe) write(b []byte) (written int, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for ; p.writer.err() == nil; p.await(&p.writer) {
		switch {
		case p.reset:
			return written, syscall.EPIPE
		case p.reader.closed: // as with TCP, only the second write fails
			p.reset = true
			return len(b), nil
		}
		n, _ := p.buffer.Write(b[written:min(len(b), written+pipeBytes-p.buffer.Len())])
		p.changed.Broadcast()
		if written += n; written == len(b) {
			return written, nil
		}
	}
	return written, p.writer.err()
}
