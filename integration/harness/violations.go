package harness

import (
	"context"
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
)

// ReadFailure names the invariant behind the error that ended a subscription before its last message.
// A loss shows as a wait that runs out, or as a stream that the node stops serving. Any other error,
// such as a lost connection, stays as it is.
func ReadFailure(err error) error {
	switch {
	case isAltered(err):
		return fmt.Errorf("V2: %w", err)
	case errors.Is(err, context.DeadlineExceeded), errors.Is(err, client.ErrStreamUnavailable):
		return fmt.Errorf("V10: messages are missing: %w", err)
	}
	return err
}

// isAltered reports whether a client has rejected the data of a chunk.
func isAltered(err error) bool {
	return errors.Is(err, chunk.ErrDataCRC) || errors.Is(err, chunk.ErrEntries)
}

// ReportAtEnd fails the test with what a background check has found when the test ends. Otherwise a
// harmless t.Fatal would hide those violations. Call it after the nodes have started, so that it
// reports before the cleanup kills them.
func ReportAtEnd(t testing.TB, problems func() error) {
	t.Helper()
	t.Cleanup(func() {
		t.Helper()
		if err := problems(); err != nil {
			t.Errorf("found in the background: %v", err)
		}
	})
}
