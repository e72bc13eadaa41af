package cluster

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"
	"time"
)

// inVirtualTime runs a test under synctest. The clock stops when the test ends, so this first lets
// memberlist's probes run into their timeouts. A goroutine that is left after that fails the test.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(waitTimeout) })
		test(t)
	})
}

// noNames is the resolver of a network in memory.
func noNames(_ context.Context, host string) ([]string, error) {
	return nil, fmt.Errorf("no such host: %s", host)
}
