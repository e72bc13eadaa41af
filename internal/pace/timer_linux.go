package pace

import (
	"os"
	"time"

	"golang.org/x/sys/unix"
)

// Timer sleeps in the network poller, so waiting sockets are noticed before each sleep ends.
// time.Sleep would end without a poll on a busy node, and a millisecond late on an idle one.
// The zero value is ready for one goroutine.
type Timer struct {
	fd   int
	file *os.File // nil before the first sleep
}

// Sleep pauses for d, which must be positive. It fails if the process is out of descriptors.
func (t *Timer) Sleep(d time.Duration) (err error) {
	if t.file == nil {
		if t.fd, err = unix.TimerfdCreate(unix.CLOCK_MONOTONIC, unix.TFD_NONBLOCK|unix.TFD_CLOEXEC); err != nil {
			return err
		}
		t.file = os.NewFile(uintptr(t.fd), "timer")
	}
	if err := unix.TimerfdSettime(t.fd, 0, &unix.ItimerSpec{Value: unix.NsecToTimespec(int64(d))}, nil); err != nil {
		return err
	}
	var expirations [8]byte
	_, err = t.file.Read(expirations[:])
	return err
}

// Close releases the timer.
func (t *Timer) Close() {
	if t.file != nil {
		_ = t.file.Close()
	}
}
