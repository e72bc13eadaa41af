package cluster

import (
	"testing"
	"testing/synctest"
	"time"
)

// A rolling restart stops a drained node, which may still be handing the metadata over. That is no failure.
func TestDrain_aStopDuringTheHandoverLogsNoWarning(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T) {
		sites := newTestbed(t).gather("n1", "n2", "n3")
		voting(t, sites, 3, 0)
		leader := leaderOf(t, sites)
		for _, s := range others(sites, leader) {
			s.syncTime.Store(int64(50 * time.Millisecond)) // so that the election takes time
		}
		if err := leader.Members().Drain(within(t), leader.name, true); err != nil {
			t.Fatal(err)
		}
		leader.Members().Wake()
		synctest.Wait()
		leader.stop()
		if leader.lines.has("voters failed") {
			t.Error("the node warns of a change that it has cancelled itself")
		}
	})
}
