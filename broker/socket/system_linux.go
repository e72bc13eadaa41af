package socket

import (
	"fmt"
	"io"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// Acknowledge makes TCP acknowledge the received bytes now. Otherwise it waits 40 ms for an answer to
// carry the acknowledgement, and a client with Nagle's algorithm holds back its next frame that long.
func (c *Conn) Acknowledge() {
	if raw, ok := rawConn(c.raw); ok { // a failure costs only that delay
		_ = raw.Control(func(fd uintptr) { _ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
	}
}

// pauseSocket sleeps for d, and keeps the socket's arriving segments from waking the process meanwhile.
//
// Sleeping alone would save little. Go's poller watches every socket all the time, so the kernel wakes it for each
// segment, even if no goroutine waits for that socket. A low-water mark stops those wake-ups. But a read that
// waited under the mark would never notice a small frame, so the mark must not outlive this function.
func pauseSocket(socket syscall.RawConn, d time.Duration) {
	// Control fails only for a closed socket, which the next read reports.
	_ = socket.Control(func(fd uintptr) { setLowWaterMark(fd, pauseBytes) })
	time.Sleep(d)
	_ = socket.Control(func(fd uintptr) { setLowWaterMark(fd, 1) })
}

// setLowWaterMark ignores errors, because a socket that has accepted one mark accepts any other.
func setLowWaterMark(fd uintptr, bytes int) {
	_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, bytes)
}

// sendSection passes a section of a file to the socket itself.
func (w *Writer) sendSection(from io.ReaderAt, position, length int64) error {
	socket, okSocket := rawConn(w.conn.raw)
	file, okFile := rawConn(from)
	if !okSocket || !okFile {
		return w.copySection(from, position, length, w.writeRaw)
	}
	left := int(length)
	w.sendTimeout.Begin()
	for left > 0 {
		if err := w.setDeadline(0); err != nil {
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
