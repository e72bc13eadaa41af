//go:build !linux

package pace

import "time"

// Timer is Go's own timer on systems without timerfd.
type Timer struct{}

// Sleep pauses for d.
func (*Timer) Sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

// Close releases the timer.
func (*Timer) Close() {}
