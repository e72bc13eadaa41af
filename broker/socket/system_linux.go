package socket

import (
	"fmt"
	"io"
	"syscall"

	"golang.org/x/sys/unix"
)

// Acknowledge makes TCP acknowledge the received bytes now. Otherwise it waits 40 ms for an answer to
// carry the acknowledgement, and a client with Nagle's algorithm holds back its next frame that long.
func (c *Conn) Acknowledge() {
	if raw, ok := rawConn(c.raw); ok { // a failure costs only that delay
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
	}
}

// SendFile sends a section of a file without copying it through memory. Call Flush first.
// It leaves the file's own position alone, so many connections can share one descriptor.
func (w *Writer) SendFile(from io.ReaderAt, position, length int64) error {
	socket, okSocket := rawConn(w.conn.Stream)
	file, okFile := rawConn(from)
	if !okSocket || !okFile {
		return w.copySection(from, position, length)
	}
	left := int(length)
	w.count(left)
	w.sendTimeout.Begin()
	for left > 0 {
		if err := w.setDeadline(); err != nil {
			return err
		}
		sent, err := sendSome(socket, file, &position, left)
		if err != nil && !w.sendTimeout.Left(sent, err) {
			return w.explain(err)
		}
		left -= sent
	}
	return nil
}

// sendSome sends until it is done, the write deadline passes, or an error occurs.
func sendSome(socket, file syscall.RawConn, offset *int64, left int) (sent int, err error) {
	var failure error
	outer := file.Control(func(source uintptr) {
		err = socket.Write(func(target uintptr) bool {
			for sent < left {
				var n int
				n, failure = unix.Sendfile(int(target), int(source), offset, left-sent)
				switch {
				case n > 0:
					sent += n
				case failure == unix.EINTR:
				case failure == unix.EAGAIN:
					failure = nil
					return false
				case failure == nil:
					failure = io.ErrUnexpectedEOF // the file is shorter than the chunk
					return true
				default:
					return true
				}
			}
			return true
		})
	})
	for _, e := range []error{outer, err, failure} {
		if e != nil {
			return sent, fmt.Errorf("send chunk from file: %w", e)
		}
	}
	return sent, nil
}
