//go:build cases

package cluster

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/rig"
)

// The data directory of a running node is emptied while the node leads the metadata and a stream.
// The other nodes continue, and no confirmed message is lost. After a restart the node is refilled.
func TestLostDisk_inACluster(t *testing.T) {
	t.Parallel()
	c := rig.NewLoadedCluster(t)
	c.Start()
	victim := c.Cluster.MetaLeader()
	c.Move(c.Streams[0], victim)
	c.LongestConfirmWait()
	now := time.Now()
	for _, s := range c.Streams {
		s.Traffic.Killed(now)
	}
	files, err := filepath.Glob(filepath.Join(victim.DataDir, "*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("files %v: %v", files, err)
	}
	for _, name := range files {
		rig.Retry(t, rig.UsableWithin, func() error { return os.RemoveAll(name) }) // the node may be creating a file there
	}
	rig.Eventually(c.T, "the node says that it has no disk", func() bool {
		return victim.Request("GET", "/readyz", nil).Status == 503
	})
	told := time.Since(now)
	c.Flows()
	confirmWait := c.LongestConfirmWait()
	t.Logf("FIGURE lost disk: with its directory emptied, %s is not ready after %d ms; longest gap %d ms; goal %d ms",
		victim.Name, told.Milliseconds(), confirmWait.Milliseconds(), rig.ConfirmWaitMax.Milliseconds())
	if confirmWait > 5*rig.ConfirmWaitMax {
		t.Errorf("the longest gap is %v", confirmWait)
	}
	if !victim.Running() {
		t.Error("the node has ended, and can't say why")
	}
	victim.Stop()
	t.Logf("FIGURE lost disk: started again, it counts for all streams after %d ms", refill(c, victim).Milliseconds())
	c.Flows()
	c.Finish()
}
