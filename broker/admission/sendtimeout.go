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
//	for t.Begin(); len(b) > 0; b = b[n:] {
//		conn.SetWriteDeadline(t.Deadline())
//		n, err = conn.Write(b)
//		if err != nil && !t.Left(n, err) { … }
//	}
type SendTimeout struct {
	limit   time.Duration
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
	t := &SendTimeout{limit: limit, account: account}
	if socket, ok := conn.(syscall.Conn); ok {
		t.raw, _ = socket.SyscallConn() // without it, written bytes count as progress
	}
	return t
}

// Begin restarts the timeout. Call it before writing new data.
func (t *SendTimeout) Begin() {
	t.since = time.Now()
	t.measured = false
	t.written = 0
	t.taken = 0
	t.account.progress(Answered, t.since)
}

// Deadline returns the write deadline, which is the time of the next progress check.
func (t *SendTimeout) Deadline() time.Time {
	now := t.since // right after Begin
	if t.measured {
		now = time.Now()
	}
	next := now.Add(t.limit / checksPerLimit)
	last := t.since.Add(t.limit)
	if last.Before(next) {
		return last
	}
	return next
}

// Left reports whether to retry a write that failed after n bytes.
func (t *SendTimeout) Left(n int, err error) bool {
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		return false
	}
	t.written += int64(n)
	taken := t.written
	if unread, ok := unacknowledged(t.raw); ok {
		taken -= int64(unread)
	}
	if t.measured && taken > t.taken {
		t.since = time.Now()
		t.account.progress(Answered, t.since)
	}
	t.measured = true
	t.taken = taken
	return time.Since(t.since) < t.limit
}
