package admission

import (
	"errors"
	"net"
	"os"
	"syscall"
	"time"
)

// SendTimeout bounds how long a client may leave its socket full. Only bytes that the client's machine
// acknowledges count as progress, because a write may merely fill our kernel's buffers. It is not
// safe for concurrent use.
//
// Write until Deadline. If the write times out, Left says whether the client gets more time:
//
//	for p.Begin(); len(b) > 0; b = b[n:] {
//		conn.SetWriteDeadline(p.Deadline())
//		n, err = conn.Write(b)
//		if err != nil && !p.Left(n, err) { … }
//	}
type SendTimeout struct {
	limit   time.Duration
	conn    net.Conn
	raw     syscall.RawConn // nil where the kernel can't be asked
	account *Account

	since    time.Time // when the client last made progress
	measured bool      // taken has been measured
	written  int64     // bytes since Begin
	taken    int64     // written minus the socket's unacknowledged bytes
}

// checksPerLimit is how often progress is checked within the limit. So progress may be noticed a
// twelfth of the limit late.
const checksPerLimit = 12

// NewSendTimeout returns a SendTimeout that allows limit without progress on conn.
func NewSendTimeout(conn net.Conn, limit time.Duration, account *Account) *SendTimeout {
	p := &SendTimeout{limit: limit, conn: conn, account: account}
	if socket, ok := conn.(syscall.Conn); ok {
		p.raw, _ = socket.SyscallConn() // without it, written bytes count as progress
	}
	return p
}

// Begin restarts the timeout. Call it before writing new data.
func (p *SendTimeout) Begin() {
	p.since = time.Now()
	p.measured, p.written, p.taken = false, 0, 0
	p.account.progress(Answered, p.since)
}

// Deadline returns the write deadline, which is the time of the next progress check.
func (p *SendTimeout) Deadline() time.Time {
	now := p.since // right after Begin
	if p.measured {
		now = time.Now()
	}
	next, last := now.Add(p.limit/checksPerLimit), p.since.Add(p.limit)
	if last.Before(next) {
		return last
	}
	return next
}

// Left reports whether to retry a write that failed after n bytes.
func (p *SendTimeout) Left(n int, err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	p.written += int64(n)
	taken := p.written
	if unread, ok := unacknowledged(p.raw); ok {
		taken -= int64(unread)
	}
	if p.measured && taken > p.taken {
		p.since = time.Now()
		p.account.progress(Answered, p.since)
	}
	p.measured, p.taken = true, taken
	return time.Since(p.since) < p.limit
}
