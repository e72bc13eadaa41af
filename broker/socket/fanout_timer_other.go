//go:build !linux

package socket

import "time"

// timer is Go's own timer on systems without timerfd.
type timer struct{}

func (*timer) sleep(d time.Duration) error {
	time.Sleep(d)
	return nil
}

func (*timer) close() {}
