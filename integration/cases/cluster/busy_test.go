//go:build cases

package cluster

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Definitions keep changing while all cores are busy, for longer than a node may lag. No node disconnects its client.
// The load would disturb other tests, so this one runs alone.
func TestBusyCores_makeNoNodeStale(t *testing.T) {
	c := harness.StartCluster(t, 3)
	busy, cancel := context.WithTimeout(t.Context(), 6*time.Second)
	defer cancel()
	spinners := 4 * runtime.NumCPU()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(spinners + len(c.Nodes)))
	var all sync.WaitGroup
	for range spinners {
		all.Go(func() {
			for busy.Err() == nil {
			}
		})
	}
	for _, n := range c.Nodes {
		conn := rig.Dial(t, n)
		all.Go(func() {
			for i := 0; busy.Err() == nil; i++ {
				if err := conn.Create(t.Context(), fmt.Sprint(n.Name, "-", i), nil); conn.Err() != nil {
					t.Errorf("%s has disconnected its client: %v", n.Name, err)
					return
				}
			}
		})
	}
	all.Wait()
}
