package harness

import (
	"os"
	"testing"
)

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
