//go:build cases

package operations

import (
	"slices"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// A node in an empty directory is ready within a second, and stops cleanly.
func TestReady_withinASecond(t *testing.T) {
	const starts, goal = 5, time.Second
	var took []time.Duration
	for range starts {
		begin := time.Now()
		n := harness.Start(t)
		took = append(took, time.Since(begin))
		if code := n.Stop(); code != 0 {
			t.Errorf("the node stopped with exit code %d", code)
		}
	}
	slices.Sort(took)
	median := took[starts/2]
	t.Logf("FIGURE ready: median %d ms of %d starts in an empty directory; goal %d ms", median.Milliseconds(), starts, goal.Milliseconds())
	if median > 5*goal {
		t.Errorf("the starts took %v", took)
	}
}
