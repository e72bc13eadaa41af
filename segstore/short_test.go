package segstore

import "testing"

// The race detector runs the tests with -short. It slows them down about fifteenfold.

// OnlyComputes skips a test under -short. The test shares no log between goroutines, so the race
// detector can find nothing in it.
func OnlyComputes(t *testing.T) {
	t.Helper()
	if testing.Short() {
		t.Skip("it only computes")
	}
}

// stride is the step of a walk over many similar cases. With -short, a walk takes only some.
func stride() int {
	if testing.Short() {
		return 13
	}
	return 1
}

// crowdOf returns how many readers a test starts. With -short, it starts a fifth of them.
func crowdOf(readers int) int {
	if testing.Short() {
		return max(readers/5, 2)
	}
	return readers
}
