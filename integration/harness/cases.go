package harness

import (
	"os"
	"testing"
)

// LongCase skips a case that is too slow for every change.
func LongCase(t testing.TB) {
	t.Helper()
	if os.Getenv("CASES") != "all" {
		t.Skip("runs in make cases CASES=all")
	}
}
