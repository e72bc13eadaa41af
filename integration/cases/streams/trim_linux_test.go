//go:build cases

package streams

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Messages that arrive while the command waits for the name must stay, although they are before the time.
func TestTrim_deletesWhatThePromptShowed(t *testing.T) {
	t.Parallel()
	r, units := trimmable(t, harness.Start(t))
	x := harness.StartTerminal(t, nil, "stream", "trim", "orders", "--before", soon(), "--addr", r.Node.HTTP)
	x.Await("This deletes from orders")
	r.Units("orders", 3)
	wantTrimmed(r, 0)
	x.Type("orders\r")
	if code, ok := x.Exit(rig.UsableWithin); !ok || code != 0 {
		t.Fatalf("exit code %d, ended %t:\n%s", code, ok, x.Shown())
	}
	wantTrimmed(r, units[len(units)-1].NextOffset)
}
