package harness

import (
	"os"
	"testing"
)

// Safety skips a slow test unless SAFETY=1 is set, as in `make safety-test` and CI. These tests
// show that no command, clock or disk fault loses a confirmed message.
func Safety(t testing.TB) {
	t.Helper()
	if os.Getenv("SAFETY") == "" {
		t.Skip("runs in make safety-test")
	}
}
