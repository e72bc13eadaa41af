package replication

import "time"

// The replicas of a node share their sources of time.
//
// Clock is the source of time, which tests and the simulator replace. timeKeeper turns its
// readings into the cluster time. timerSet serves the deadlines of all replicas with one
// system timer.
//
// The rules that decide between clocks that disagree are in segstore/retention.

// Clock is the source of time. Tests replace it.
type Clock interface {
	Now() time.Time
	// AfterFunc calls f on its own goroutine after d. stop cancels the call and reports
	// whether it was in time.
	AfterFunc(d time.Duration, f func()) (stop func() bool)
}

// MonotonicClock is a Clock with a separate monotonic reading. For other clocks the timeKeeper
// uses differences of Now, which are monotonic for the system clock.
type MonotonicClock interface {
	Clock
	// Monotonic returns the time since a fixed moment.
	Monotonic() time.Duration
}

// SystemClock is the machine's clock.
type SystemClock struct{}

func (SystemClock) Now() time.Time { return time.Now() }

func (SystemClock) AfterFunc(d time.Duration, f func()) func() bool {
	return time.AfterFunc(d, f).Stop
}
