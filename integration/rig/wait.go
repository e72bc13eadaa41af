package rig

import (
	"testing"
	"time"
)

// Eventually waits for a condition, and fails the test when it does not come.
func Eventually(t *testing.T, what string, is func() bool) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	giveUp := time.After(UsableWithin)
	for !is() {
		select {
		case <-tick.C:
		case <-giveUp:
			t.Fatalf("%s: not within %v", what, UsableWithin)
		}
	}
}
