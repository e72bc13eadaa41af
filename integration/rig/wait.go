package rig

import (
	"fmt"
	"testing"
	"time"
)

// The pause between two checks is a tenth of the wait so far, within these bounds. Many checks start
// a process, and a long wait must not take a core from the nodes.
const (
	pauseMin = 10 * time.Millisecond
	pauseMax = 200 * time.Millisecond
)

// Retry repeats a check until it succeeds, and returns how long that took. When the time is up,
// it fails the test with the check's last error.
func Retry(t testing.TB, within time.Duration, check func() error) time.Duration {
	t.Helper()
	begin := time.Now()
	for err := check(); err != nil; err = check() {
		if time.Since(begin) > within {
			t.Fatalf("after %v: %v", within, err)
		}
		time.Sleep(min(max(time.Since(begin)/10, pauseMin), pauseMax))
	}
	return time.Since(begin)
}

// Within is Retry for a condition. The text what describes the wanted state.
func Within(t testing.TB, what string, within time.Duration, is func() bool) time.Duration {
	t.Helper()
	return Retry(t, within, func() error {
		if !is() {
			return fmt.Errorf("still not true: %s", what)
		}
		return nil
	})
}

// Eventually waits for a condition for as long as a cluster may take to recover.
func Eventually(t testing.TB, what string, is func() bool) {
	t.Helper()
	Within(t, what, UsableWithin, is)
}
