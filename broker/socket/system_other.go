//go:build !linux

package socket

import (
	"io"
	"syscall"
	"time"
)

// SendFile sends a section of a file. Call Flush first.
func (w *Writer) SendFile(from io.ReaderAt, position, length int64) error {
	return w.copySection(from, position, length)
}

// Acknowledge does nothing, because only Linux has TCP_QUICKACK.
func (c *Conn) Acknowledge() {}

// pauseSocket does nothing, because a pause is known to save wake-ups only on Linux.
func pauseSocket(syscall.RawConn, time.Duration) {}
