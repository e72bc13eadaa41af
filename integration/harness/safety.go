package harness

import (
	"os"
	"testing"
)

// Safety skips a slow test unless CASES is set, as in `make cases` and CI. These tests
// show that no command, clock or disk fault loses a confirmed message.
func Safety(t testing.TB) {
	t.Helper()
	if os.Getenv("SAFETY")+os.Getenv("CASES") == "" {
		t.Skip("runs in make cases")
	}
}

// Case skips a test with real clusters unless CASES is set, as in `make cases` and CI.
// The test's name must match the pattern of that target.
func Case(t testing.TB) {
	t.Helper()
	if os.Getenv("CASES") == "" {
		t.Skip("runs in make cases")
	}
}

// LongCase skips a case that is too slow for every change.
func LongCase(t testing.TB) {
	t.Helper()
	if os.Getenv("CASES") != "all" {
		t.Skip("runs in make cases CASES=all")
	}
}
