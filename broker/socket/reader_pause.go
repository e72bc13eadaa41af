package socket

import (
	"crypto/tls"
	"net"
	"syscall"
	"time"
)

// pauseBytes is a read so large that its wake-up costs little. So it is the low-water mark during a pause,
// and no pause follows such a read.
const pauseBytes = 128 << 10

// PauseNextRead lets input gather for d before the Reader reads from its socket again. It has no effect if
// Next returns another frame first, or on systems other than Linux. Nothing interrupts a pause, so d must be short.
func (r *Reader) PauseNextRead(d time.Duration) { r.pause.next = d }

// readPause delays single reads of a socket. Only the Reader's goroutine uses it.
type readPause struct {
	socket     syscall.RawConn // nil if the connection has none
	next       time.Duration   // precedes the next read
	readLittle bool            // the last read was small, and left nothing in the socket
}

// attach finds the socket of conn. Under TLS, the cork makes the reads, and so has to pause.
func (p *readPause) attach(conn net.Conn) {
	if secure, ok := conn.(*tls.Conn); ok {
		if below, ok := secure.NetConn().(*cork); ok {
			below.pause = p
			conn = below.Conn
		}
	}
	p.socket, _ = rawConn(conn)
}

func (p *readPause) beforeRead() {
	if p.next > 0 && p.readLittle && p.socket != nil {
		pauseSocket(p.socket, p.next)
	}
	p.next = 0
}

// afterRead records a read of n bytes into a buffer of the given size.
func (p *readPause) afterRead(n, size int) { p.readLittle = n < min(size, pauseBytes) }
