//go:build unix

package socket

import (
	"io"

	"golang.org/x/sys/unix"
)

// socketReader keeps the poll callback and its results between reads, so that a read allocates nothing.
type socketReader struct {
	poll    func(descriptor uintptr) bool
	n       int
	failure error
}

// read waits for bytes without holding a buffer, so that idle connections need none.
func (r *Reader) read() (int, error) {
	if r.raw == nil {
		return r.readPortable()
	}
	s := &r.socket
	if s.poll == nil {
		s.poll = r.poll
	}
	r.pause.beforeRead()
	err := r.raw.Read(s.poll)
	switch {
	case err != nil:
		return 0, err
	case s.failure != nil:
		return 0, s.failure
	case s.n <= 0:
		return 0, io.EOF
	}
	r.splitter.Received(s.n)
	return s.n, nil
}

// poll reads what the socket has. It returns false if nothing has arrived.
func (r *Reader) poll(descriptor uintptr) bool {
	for {
		space := r.space()
		n, err := unix.Read(int(descriptor), space)
		switch err {
		case unix.EINTR:
			continue
		case unix.EAGAIN:
			r.releaseIfEmpty()
			r.charge()
			return false
		}
		r.pause.afterRead(n, len(space))
		r.socket.n = n
		r.socket.failure = err
		return true
	}
}
