package whole

import (
	"flag"
	"testing"
)

var cutsSeeds = flag.String("cuts-seeds", "1..3", "the seeds of TestCuts")

// A backup of busy streams has all that was confirmed before it began, or before any of its messages was sent.
func TestCuts(t *testing.T) {
	sum := runSeeds(t, "cuts seed", *cutsSeeds, GenerateCuts)
	sum.require(t, "", nil)
	for _, event := range []string{"messages after a cutoff", "offsets in a cutoff"} {
		if !t.Failed() && sum.of(func(r Result) int { return r.Events[event] }) == 0 {
			t.Errorf("no seed has tested this: %s", event)
		}
	}
}
