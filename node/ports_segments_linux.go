package node

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"
)

// segmentBytesMax bounds a TCP segment on the stream port. On loopback, Linux sizes segments
// at half of the peer's first window, which is 32 KiB or more. The official Go client then
// shrinks its receive buffer to 16 KiB. No segment fits its window any more, so every 16 KiB
// wait for the sender's 200 ms probe timer. Other networks have smaller segments anyway.
const segmentBytesMax = 8192

// limitSegments is a net.ListenConfig's Control.
func limitSegments(_, _ string, c syscall.RawConn) error {
	var set error
	err := c.Control(func(fd uintptr) {
		set = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_MAXSEG, segmentBytesMax)
	})
	return errors.Join(err, set)
}

// unlimitSegments undoes limitSegments on a socket that is not listening yet.
func unlimitSegments(fd int) {
	_ = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, 0) // a failure only costs speed
}
