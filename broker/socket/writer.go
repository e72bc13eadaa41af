package socket

import (
	"fmt"
	"io"
	"net"
	"runtime"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission"
)

const (
	// vectorsMax keeps a flush within what the kernel takes in one call.
	vectorsMax = 1000
	// sectionPiece is how much of a file is copied at a time where sendfile can't be used.
	sectionPiece = 64 << 10
	// Send writes a large delivery in pieces of these sizes. Each piece counts as progress.
	sendPiece, sendPieceCrowded = 256 << 10, 32 << 10
)

// Writer gathers output and writes it with one system call. Bytes that the caller appends to Buf
// alternate with slices that Refer adds without a copy:
//
//	Buf │ slice │ Buf │ slice │ Buf
type Writer struct {
	Buf   []byte
	Wrote bool // set by every write; the caller clears it

	conn        *Conn
	account     *admission.Account
	counter     *atomic.Uint64 // of sent bytes
	timeout     time.Duration
	sendTimeout *admission.SendTimeout
	reservation *admission.Reservation
	wake        chan struct{}
	reserved    bool // the reservation holds memory
	starved     bool // it waits for memory
	sending     bool // the caller holds data that it has given to Send
	spooled     spoolFile

	begun   int // Buf[begun:] is not in vectors yet
	vectors net.Buffers
	left    net.Buffers // the unwritten rest of vectors; a local variable would escape to the heap
	records [1][]byte   // the memory of left under TLS
	size    int         // bytes in vectors
	covered int         // those of them that the reservation covers
}

// NewWriter returns a Writer that fails with ErrBlocked if the client reads nothing for the time
// of timeout. A client that reads slowly is not an error. wake gets a token when a starved Writer has its memory.
func NewWriter(conn *Conn, timeout time.Duration, account *admission.Account, spool *Spool, counter *atomic.Uint64, wake chan struct{}) Writer {
	return Writer{
		conn: conn, account: account, counter: counter, timeout: timeout, wake: wake, spooled: spoolFile{spool: spool},
		sendTimeout: admission.NewSendTimeout(conn.raw, timeout, account), reservation: account.ReservationForAnswers(wake),
	}
}

// Admit reserves the memory for a large delivery; a small one needs no reservation. Log readers call it through their
// Admit hook. The new reservation replaces the previous one even if Admit returns false, so the caller must then drop
// the data that the previous one covered.
func (w *Writer) Admit(shared any, bytes int) bool {
	if !w.account.Large(bytes) {
		return true
	}
	w.reserved = w.reservation.Reserve(shared, bytes)
	w.starved = !w.reserved
	return w.reserved
}

// Reserved reports whether Admit has reserved memory during the current consumer's turn to deliver.
func (w *Writer) Reserved() bool { return w.reserved }

// EndTurn ends one consumer's turn to deliver, and releases the reserved memory. Flush any bytes that refer to that
// memory first. It reports whether Admit has failed during the turn. In that case the Writer keeps its place in the
// queue for memory, and the same consumer must have the next turn.
func (w *Writer) EndTurn() (starved bool) {
	starved = w.starved
	if !starved {
		w.reservation.Release()
	}
	w.reserved = false
	w.starved = false
	w.sending = false
	return starved
}

// Release gives back reserved memory, or the place in the queue for it.
func (w *Writer) Release() { w.reservation.Release() }

// Close frees all that the Writer holds, once the connection has ended.
func (w *Writer) Close() {
	w.reservation.Release()
	w.spooled.close()
}

// Tight reports whether the node is short of memory for connections.
func (w *Writer) Tight() bool { return w.account.Tight() }

// Send is Refer for data that is counted elsewhere, such as by Admit. It flushes from time to time.
// Drain must follow.
//
// Hundreds of connections may send the same message, and each step of another client's request waits until
// all of them have had the CPU. So in a crowd it writes less at a time, and yields.
func (w *Writer) Send(data []byte) error {
	w.sending = true
	size := sendPiece
	crowded := w.reservation.Crowded()
	if crowded {
		size = sendPieceCrowded
	}
	for piece := range slices.Chunk(data, size) {
		w.Refer(piece)
		w.covered += len(piece)
		if w.covered < size && !w.Full() {
			continue
		}
		if err := w.Flush(); err != nil {
			return err
		}
		w.reservation.Progress()
		if crowded {
			runtime.Gosched()
		}
	}
	return nil
}

// Full reports whether the caller should flush before it calls Refer again.
func (w *Writer) Full() bool { return len(w.vectors) >= vectorsMax }

// Refer adds data after the current content of Buf. The data must not change until Flush returns.
func (w *Writer) Refer(data []byte) {
	w.splitBuf()
	w.vectors = append(w.vectors, data)
	w.size += len(data)
}

func (w *Writer) splitBuf() {
	if len(w.Buf) > w.begun {
		w.vectors = append(w.vectors, w.Buf[w.begun:])
		w.size += len(w.Buf) - w.begun
		w.begun = len(w.Buf)
	}
}

// Flush writes all output and empties Buf.
func (w *Writer) Flush() error {
	w.splitBuf()
	defer w.reset()
	if w.size == 0 {
		return nil
	}
	w.count(w.size)
	w.account.Hold(admission.Answered, w.size-w.covered)
	if w.conn.tls != nil {
		return w.writeTLS(w.vectors...)
	}
	w.left = w.vectors
	return w.writeOrSpool()
}

func (w *Writer) reset() {
	clear(w.vectors)
	w.vectors = w.vectors[:0]
	w.Buf = w.Buf[:0]
	w.begun = 0
	w.size = 0
	w.covered = 0
}

// Idle releases the Writer's memory. Call it after Flush, before waiting for more output.
func (w *Writer) Idle() {
	w.account.Hold(admission.Answered, 0)
	w.Buf = RecycleOutput(w.Buf)
}

// Resume takes a buffer from the pool, if Idle has put Buf there. Call it when there is output again.
func (w *Writer) Resume() {
	if w.Buf == nil {
		w.Buf = TakeOutput()
	}
}

// SendFile sends a section of a file, if possible without copying it through memory. Call Flush first.
// It leaves the file's own position alone, so many connections can share one descriptor.
func (w *Writer) SendFile(from io.ReaderAt, position, length int64) error {
	w.count(int(length))
	if w.conn.tls != nil {
		return w.copySection(from, position, length, func(b []byte) error { return w.writeTLS(b) })
	}
	if err := w.sendSpooled(); err != nil {
		return err
	}
	return w.sendSection(from, position, length)
}

// copySection writes a section of a file through a buffer.
func (w *Writer) copySection(from io.ReaderAt, position, length int64, write func([]byte) error) error {
	w.account.Hold(admission.Answered, sectionPiece)
	piece := buffers.take(sectionPiece)
	defer buffers.give(piece)
	for left := length; left > 0; {
		b := piece.bytes[:min(left, int64(len(piece.bytes)))]
		if _, err := from.ReadAt(b, position+length-left); err != nil {
			return fmt.Errorf("read chunk to deliver: %w", err)
		}
		if err := write(b); err != nil {
			return err
		}
		left -= int64(len(b))
	}
	return nil
}

// writeRaw writes to the socket itself, for as long as the client keeps reading.
func (w *Writer) writeRaw(b []byte) error {
	w.sendTimeout.Begin()
	for len(b) > 0 {
		if err := w.setDeadline(0); err != nil {
			return err
		}
		n, err := w.conn.raw.Write(b)
		if err != nil && !w.sendTimeout.Left(n, err) {
			return w.explain(err)
		}
		b = b[n:]
	}
	return nil
}

func (w *Writer) count(bytes int) {
	w.Wrote = true
	w.counter.Add(uint64(bytes))
}

// setDeadline ends the next write at the next check of the client's progress, or after patience unless that is 0.
func (w *Writer) setDeadline(patience time.Duration) error {
	deadline := w.sendTimeout.Deadline()
	if patience > 0 && time.Until(deadline) > patience {
		deadline = time.Now().Add(patience)
	}
	return w.conn.raw.SetWriteDeadline(deadline)
}

// explain turns a write timeout into ErrBlocked.
func (w *Writer) explain(err error) error {
	if TimedOut(err) {
		return fmt.Errorf("%w for %s: see stream.blocked_socket_timeout", ErrBlocked, w.timeout)
	}
	return err
}
