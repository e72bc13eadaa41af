package harness

import (
	"os"
	"testing"
)

// LongCase skips a case that is too slow for every change.
func LongCase(t testing.TB) {
	t.Helper()
	if !allCases() {
		t.Skip("runs with CASES=all, as in make long")
	}
}

func allCases() bool { return os.Getenv("CASES") == "all" }
