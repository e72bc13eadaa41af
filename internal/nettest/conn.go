package nettest

import (
	"bytes"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Conn is one end of a connection. Unlike net.Pipe it buffers and can be half closed, as TCP does.
type Conn struct {
	in, out       *pipe
	local, remote net.Addr
}

func (c *Conn) Read(b []byte) (int, error)  { return c.in.read(b) }
func (c *Conn) Write(b []byte) (int, error) { return c.out.write(b) }
func (c *Conn) LocalAddr() net.Addr         { return c.local }
func (c *Conn) RemoteAddr() net.Addr        { return c.remote }

// CloseWrite ends this direction. The other end reads io.EOF after the buffered bytes.
func (c *Conn) CloseWrite() error {
	c.out.change(func() { c.out.writer.closed = true })
	return nil
}

func (c *Conn) Close() error {
	c.in.change(func() { c.in.reader.closed = true })
	return c.CloseWrite()
}

func (c *Conn) SetDeadline(t time.Time) error {
	_ = c.SetReadDeadline(t)
	return c.SetWriteDeadline(t)
}

func (c *Conn) SetReadDeadline(t time.Time) error {
	c.in.change(func() { c.in.reader.deadline = t })
	return nil
}

func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.out.change(func() { c.out.writer.deadline = t })
	return nil
}

// BufferBytes is how much a connection buffers in each direction.
const BufferBytes = 64 << 10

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
		n, _ := p.buffer.Write(b[written:min(len(b), written+BufferBytes-p.buffer.Len())])
		p.changed.Broadcast()
		written += n
		if written == len(b) {
			return written, nil
		}
	}
	return written, p.writer.err()
}
