// Package scaletest sizes the tests that compute much. A plain `go test` runs their quick form, and
// FULL=1, which `.ci/run full` sets, runs all seeds and the largest inputs.
package scaletest

import (
	"os"
	"testing"
)

// Full reports whether the tests run in full.
func Full() bool { return os.Getenv("FULL") != "" }

// Pick returns one of two sizes.
func Pick[T any](quick, full T) T {
	if Full() {
		return full
	}
	return quick
}

// FullOnly skips a test that has no quick form, because its size is what it tests.
func FullOnly(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("it needs FULL=1")
	}
}
