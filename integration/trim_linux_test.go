package integration

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Units that end while the command waits for the name must stay, although they are before the time.
func TestTrim_deletesWhatThePromptShowed(t *testing.T) {
	t.Parallel()
	r, units := trimmable(t, harness.Start(t))
	x := harness.StartTerminal(t, nil, "stream", "trim", "orders", "--before", "@2200-01-01T00:00:00Z", "--addr", r.node.HTTP)
	x.Await("This deletes from orders")
	r.units("orders", 3)
	r.wantTrimmed(0)
	x.Type("orders\r")
	if code, ok := x.Exit(usableWithin); !ok || code != 0 {
		t.Fatalf("exit code %d, ended %t:\n%s", code, ok, x.Shown())
	}
	r.wantTrimmed(units[len(units)-1].FirstOffset)
}
