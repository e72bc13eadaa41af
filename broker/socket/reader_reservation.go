package socket

import (
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// readerReservation is a Reader's reservation of memory. It is for one frame, or for one message of the owner.
type readerReservation struct {
	memory   *admission.Reservation // nil before the login, when frames are small
	granted  chan struct{}
	waiter   *wait.Waiter
	reserved bool
	inBuffer bool // the reserved memory is the Reader's buffer, which holds exactly one frame
}

// ReserveLargeFrames makes the Reader reserve memory for each large frame before it reads the frame, and wait if none
// is free.
func (r *Reader) ReserveLargeFrames(waiter *wait.Waiter) {
	granted := make(chan struct{}, 1)
	r.reservation = readerReservation{memory: r.Account.ReservationForRequests(granted), granted: granted, waiter: waiter}
}

// Reserve waits for the memory of a message that the owner assembles from frames. It fails only if the
// connection ends. It makes the bytes that Peek has returned invalid.
func (r *Reader) Reserve(bytes int) (*admission.Reservation, error) {
	reservation := &r.reservation
	for !reservation.memory.Reserve(nil, bytes) {
		r.shrink()
		if err := reservation.waiter.Pause(reservation.granted, nil); err != nil {
			reservation.memory.Release()
			return nil, err
		}
		r.begun = time.Time{} // the wait is not the client's fault
	}
	reservation.reserved = true
	return reservation.memory, nil
}

// Reserved reports whether Reserve has succeeded since the last Unreserve.
func (r *Reader) Reserved() bool { return r.reservation.reserved }

// Unreserve undoes Reserve.
func (r *Reader) Unreserve() {
	r.reservation.reserved = false
	r.reservation.inBuffer = false
	r.reservation.memory.Release()
}

// shrink moves the held bytes to the smallest buffer that fits, because thousands of connections may wait.
func (r *Reader) shrink() {
	r.releaseIfEmpty()
	if held := r.splitter.Buffered(); bufferSize(held) < r.splitter.Size() {
		small := buffers.take(held)
		r.splitter.Move(small.bytes)
		r.replaceBuffer(small)
	}
	r.charge()
}

// fitFrame releases the previous large frame's buffer. If another large frame has begun, it gives that
// frame a buffer of its own.
func (r *Reader) fitFrame() error {
	if r.reservation.inBuffer && r.splitter.Buffered() == 0 {
		r.splitter.Detach()
		r.replaceBuffer(nil)
		r.Unreserve()
		r.want = 0 // the next frame is probably large too, so only its size is of use
	}
	if r.reservation.memory == nil || r.splitter.Buffered() < wire.SizeSize {
		return nil
	}
	size := wire.SizeSize + int(r.NextSize())
	if size <= r.splitter.Size() || !r.Account.Large(size) {
		return nil
	}
	if _, err := r.Reserve(bufferSize(size)); err != nil {
		return err
	}
	whole := buffers.take(size)
	r.splitter.Move(whole.bytes[:size])
	r.replaceBuffer(whole)
	r.reservation.inBuffer = true
	return nil
}
