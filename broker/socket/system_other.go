//go:build !linux

package socket

import (
	"io"
	"syscall"
	"time"
)

// sendSection passes a section of a file to the socket itself.
func (w *Writer) sendSection(from io.ReaderAt, position, length int64) error {
	return w.copySection(from, position, length, w.writeRaw)
}

// Acknowledge does nothing, because only Linux has TCP_QUICKACK.
func (c *Conn) Acknowledge() {}

// pauseSocket does nothing, because a pause is known to save wake-ups only on Linux.
func pauseSocket(syscall.RawConn, time.Duration) {}
