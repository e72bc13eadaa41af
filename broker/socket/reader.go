package socket

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// Reader reads the frames of a connection. It holds a buffer only while there are bytes in it.
type Reader struct {
	// Until is a fixed deadline that arriving bytes do not extend. If it is zero, a read may take
	// IdleTimeout, and a frame that has begun must be complete within FrameTimeout. 0 is no limit.
	Until                     time.Time
	IdleTimeout, FrameTimeout time.Duration
	Counter                   *atomic.Uint64 // of received bytes; may be nil
	Account                   *admission.Account
	Assembled                 int     // bytes of whole frames that the owner keeps until more arrive; they are charged too
	First                     [4]byte // the connection's first bytes, which identify a foreign protocol

	conn   net.Conn
	raw    syscall.RawConn // nil unless conn is a plain socket
	socket socketReader
	pause  readPause

	reservation readerReservation // see reader_reservation.go
	splitter    wire.Splitter
	buffer      *buffer   // the splitter's memory; nil while it has none
	want        int       // size of the next buffer
	begun       time.Time // when the incomplete frame began; zero if there is none
	passed      int       // bytes that have left Assembled since the last progress
	stopped     atomic.Bool
	received    uint64   // bytes
	peek        [16]byte // see readPortable
}

// NewReader returns a Reader for frames of at most limit bytes.
func NewReader(conn net.Conn, limit uint32) *Reader {
	r := &Reader{conn: conn}
	r.SetLimit(limit)
	r.raw, _ = rawConn(conn)
	r.pause.attach(conn)
	return r
}

// SetLimit changes the size of the largest frame.
func (r *Reader) SetLimit(limit uint32) { r.splitter.SetLimit(limit) }

// Next returns the next frame without its size field. The bytes are valid until the next call.
// A bad size gives an error of package wire at once. io.EOF means that the client closed the
// connection between two frames.
func (r *Reader) Next() ([]byte, error) {
	for {
		payload, err := r.splitter.Next()
		if payload != nil || err != nil {
			r.begun = time.Time{}
			r.pause.next = 0
			if r.reservation.inBuffer {
				r.reservation.memory.Excuse()
			}
			return payload, err
		}
		if err := r.fitFrame(); err != nil {
			return nil, err
		}
		if err := r.fill(); err != nil {
			if errors.Is(err, io.EOF) && r.splitter.Buffered() > 0 {
				err = io.ErrUnexpectedEOF
			}
			return nil, err
		}
	}
}

// Peek waits until n bytes are there, and returns all that are. With Skip, it reads the frames of
// another protocol than Next does. The bytes are valid until a later Peek has to wait.
func (r *Reader) Peek(n int) ([]byte, error) {
	for r.splitter.Buffered() < n {
		if err := r.fill(); err != nil {
			return nil, err
		}
	}
	return r.splitter.Held(), nil
}

// Held returns the bytes that Peek can return without waiting.
func (r *Reader) Held() []byte { return r.splitter.Held() }

// Skip takes the n bytes of a whole frame.
func (r *Reader) Skip(n int) {
	r.splitter.Skip(n)
	r.begun = time.Time{}
}

// PassOn takes n bytes from Assembled, because the owner keeps them no longer.
func (r *Reader) PassOn(n int) {
	r.Assembled -= n
	r.passed += n
}

// NextSize returns the size that Next has refused.
func (r *Reader) NextSize() uint32 { return binary.BigEndian.Uint32(r.splitter.Held()) }

// JoinPublishes extends the Publish frame that Next has just returned by the buffered Publish frames of the same
// publisher that follow it, up to bytesMax. It never waits for more bytes.
func (r *Reader) JoinPublishes(payload []byte, p *wire.Publish, bytesMax int) []byte {
	return r.splitter.JoinPublishes(payload, p, bytesMax)
}

// Interrupt ends the current and all later reads with wait.ErrStopping. Any goroutine may call it.
func (r *Reader) Interrupt() {
	r.stopped.Store(true)
	_ = r.conn.SetReadDeadline(time.Unix(1, 0))
}

// Resume undoes Interrupt, so that a closing connection can read the answer to its close.
func (r *Reader) Resume() { r.stopped.Store(false) }

// Find reads until the pattern arrives or the deadline passes. It ignores frame boundaries.
func (r *Reader) Find(pattern []byte, until time.Time) error {
	held := bytes.Clone(r.splitter.Held())
	r.Release()
	if err := r.setDeadline(until); err != nil {
		return err
	}
	piece := make([]byte, 4<<10)
	for !bytes.Contains(held, pattern) {
		n, err := r.conn.Read(piece)
		if err != nil {
			return err
		}
		held = append(held[max(0, len(held)-len(pattern)+1):], piece[:n]...)
	}
	return nil
}

// Discard drops all input until the client closes or the deadline passes.
func (r *Reader) Discard(until time.Time) error {
	r.Release()
	if err := r.setDeadline(until); err != nil {
		return err
	}
	_, err := io.Copy(io.Discard, r.conn)
	return err
}

// Release returns the buffer to its pool, and drops what is in it.
func (r *Reader) Release() {
	r.splitter = wire.Splitter{}
	r.replaceBuffer(nil)
	r.Unreserve()
	r.charge()
}

// replaceBuffer returns the buffer to its pool. The splitter must have left it.
func (r *Reader) replaceBuffer(next *buffer) {
	if r.buffer != nil {
		buffers.give(r.buffer)
	}
	r.buffer = next
}

// charge records the buffer's size in the account. It is not called when a buffer is returned
// between two successful reads, so a busy connection changes no shared counter.
func (r *Reader) charge() {
	bytes := r.Assembled
	if !r.reservation.inBuffer {
		bytes += r.splitter.Size()
	}
	r.Account.Hold(admission.Received, bytes)
}

// fill waits for more bytes and appends them to the buffer.
func (r *Reader) fill() error {
	r.releaseIfEmpty()
	r.splitter.Frugal = r.reservation.inBuffer || r.Account.Tight()
	// The last frame was complete. That counts as progress only if the owner has passed on at least as many
	// bytes as it still keeps for incomplete messages.
	if r.begun.IsZero() && r.passed >= r.Assembled {
		r.passed = 0
		r.Account.Progress(admission.Received)
	}
	if err := r.setDeadline(r.deadline(time.Now())); err != nil {
		return err
	}
	n, err := r.read()
	switch {
	case n > 0:
		r.count(n)
		return nil
	case r.stopped.Load():
		return wait.ErrStopping
	case err == nil:
		return io.ErrNoProgress
	}
	return err
}

// setDeadline sets the deadline of the next read. It may overwrite the deadline of Interrupt,
// so it checks stopped afterwards; Interrupt sets stopped first.
func (r *Reader) setDeadline(until time.Time) error {
	_ = r.conn.SetReadDeadline(until) // the read reports a broken socket
	if r.stopped.Load() {
		return wait.ErrStopping
	}
	return nil
}

// deadline returns when the next read gives up. The zero time means never.
func (r *Reader) deadline(now time.Time) time.Time {
	if !r.Until.IsZero() {
		return r.Until
	}
	var deadline time.Time
	if r.IdleTimeout > 0 {
		deadline = now.Add(r.IdleTimeout)
	}
	if r.splitter.Buffered() > 0 && r.FrameTimeout > 0 {
		if r.begun.IsZero() {
			r.begun = now
		}
		if whole := r.begun.Add(r.FrameTimeout); deadline.IsZero() || whole.Before(deadline) {
			deadline = whole
		}
	}
	return deadline
}

// space returns the memory to read into. It takes a buffer if there is none.
func (r *Reader) space() []byte {
	tight := r.splitter.Frugal && !r.reservation.inBuffer
	if r.buffer == nil {
		if tight {
			r.want = min(r.want, admission.TightBytes)
		}
		r.buffer = buffers.take(r.want)
		r.splitter.Attach(r.buffer.bytes)
	}
	space := r.splitter.Space()
	if tight {
		return space[:min(len(space), admission.TightBytes)]
	}
	return space
}

// wantMax bounds the buffer that a read begins with, which is not reserved.
const wantMax = 256 << 10

func (r *Reader) releaseIfEmpty() {
	if r.buffer == nil {
		return
	}
	if buf := r.splitter.Detach(); buf != nil {
		r.buffer.bytes = buf // it may have grown
		r.want = min(len(buf), wantMax)
		buffers.give(r.buffer)
		r.buffer = nil
	}
}

// count records n bytes that were just read.
func (r *Reader) count(n int) {
	if r.received < uint64(len(r.First)) {
		copy(r.First[:], r.splitter.Held())
	}
	r.received += uint64(n)
	if r.Counter != nil {
		r.Counter.Add(uint64(n))
	}
	if r.reservation.inBuffer {
		r.reservation.memory.Progress()
	}
	r.charge()
}

// readPortable reads from a connection that can't be polled, such as one under TLS. It waits with
// the small array peek, and takes a buffer only once bytes have arrived.
//
// It then adds the rest of TLS's record. Otherwise a caller that takes all that Peek returns would
// empty the buffer each time, and so never get more than that array holds.
func (r *Reader) readPortable() (int, error) {
	r.charge()
	if r.buffer != nil {
		n, err := r.conn.Read(r.space())
		r.splitter.Received(n)
		return n, err
	}
	n, err := r.conn.Read(r.peek[:])
	if n > 0 {
		r.splitter.Received(copy(r.space(), r.peek[:n]))
	}
	if secure, ok := r.conn.(*tls.Conn); ok && n == len(r.peek) {
		rest := readReceived(secure, r.space())
		r.splitter.Received(rest)
		n += rest
	}
	return n, err
}
