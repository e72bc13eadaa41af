package bench

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// A Timer paces a load. Go's own timers wake an idle Linux process up to a millisecond late, and
// that delay would count as the broker's latency. A timerfd wakes it within microseconds.
type Timer struct {
	fd   int
	file *os.File // fd in Go's poller, so that waiting blocks no thread
}

// preciseWaitMax bounds the last part of a wait, which the context can't interrupt.
const preciseWaitMax = 5 * time.Millisecond

// NewTimer returns a timer for one goroutine.
func NewTimer() (*Timer, error) {
	fd, err := unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC)
	if err != nil {
		return nil, fmt.Errorf("create a timer: %w", err)
	}
	return &Timer{fd: fd, file: os.NewFile(uintptr(fd), "timer")}, nil
}

// Until waits until due, or until ctx ends.
func (t *Timer) Until(ctx context.Context, due time.Time) error {
	if coarse := time.Until(due) - preciseWaitMax; coarse > 0 {
		if err := wait(ctx, coarse); err != nil {
			return err
		}
	}
	left := time.Until(due)
	if left <= 0 {
		return ctx.Err()
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(left))}, nil); err != nil {
		return fmt.Errorf("set a timer: %w", err)
	}
	var expirations [8]byte
	_, err := t.file.Read(expirations[:])
	return err
}

// Close releases the timer.
func (t *Timer) Close() { t.file.Close() }
