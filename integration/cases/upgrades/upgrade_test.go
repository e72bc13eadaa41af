//go:build cases

package upgrades

import (
	"encoding/json"
	"errors"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cmd/millrace/cli"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// upgradeWaitMax is how long publishers may be without a confirm when a node stops
// to be upgraded. Machines that test other things too are slower: only five times
// as long fails.
const upgradeWaitMax = 3 * time.Second

// Three nodes of the last release are upgraded one by one under load, and the first one is downgraded
// once in between. At the end the nodes use the new features. Then they all roll back if the old release knows
// today's format, and otherwise refuse a node of it.
//
// It runs alone, because it times the gaps between confirms.
func TestUpgrade_rolling(t *testing.T) {
	release := harness.LastRelease
	c := rig.NewWatchedCluster(t, release.StartCluster(t, 3), nil)
	worst := time.Duration(0)
	restart := func(n *harness.Node, as string, start func() error) {
		t.Helper()
		for _, s := range c.Streams {
			c.Level(s) // the other two are a majority without it
		}
		c.LongestConfirmWait()
		if code := n.Stop(); code != 0 {
			t.Errorf("%s ended with %d", n.Name, code)
		}
		if err := start(); err != nil {
			t.Fatalf("%s does not start as %s: %v", n.Name, as, err)
		}
		c.Flows()
		confirmWait := c.LongestConfirmWait()
		worst = max(worst, confirmWait)
		t.Logf("%s is %s: longest gap %d ms", n.Name, as, confirmWait.Milliseconds())
	}
	first, last := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
	createShort(c.LoadedCluster, last, "before")
	restart(first, "upgraded", first.TryUpgrade)
	createShort(c.LoadedCluster, last, "meanwhile")
	const policy = "policy set week ^(before|meanwhile)$ --max-age 7d --yes"
	rig.WantCommand(t, last, "stream retention before --set max-age=30d", 0, "")
	rig.WantCommand(t, first, "events meanwhile", 0, "created stream")
	restart(first, "taken back", func() error { return first.TryDowngrade(release) })
	for _, n := range c.Cluster.Nodes {
		restart(n, "upgraded", n.TryUpgrade)
		if n != last {
			wantCommonVersion(c.LoadedCluster, n, release.Name+".0")
		}
	}
	for _, n := range c.Cluster.Nodes {
		wantCommonVersion(c.LoadedCluster, n, regexp.MustCompile(`^\d+\.\d+`).FindString(cli.Version)+".0")
	}
	t.Logf("FIGURE rolling upgrade from %s: longest gap between confirms %d ms; goal %d ms", release.Name, worst.Milliseconds(), upgradeWaitMax.Milliseconds())
	if worst > 5*upgradeWaitMax {
		t.Errorf("publishers had nothing confirmed for %v", worst)
	}
	rig.WantCommand(t, first, policy, 0, "new retention for 1 stream;")
	rig.WantCommand(t, first, "stream describe before", 0, "max-age=30D (max-age set on the stream)")
	rig.WantCommand(t, first, "events week", 0, "set policy “week”")
	wantNoCopying(c.LoadedCluster, "before", "meanwhile")
	if knowsTodaysFormat(release) {
		for _, n := range c.Cluster.Nodes {
			restart(n, "rolled back", func() error { return n.TryDowngrade(release) })
		}
		rig.WantCommand(t, first, "events week", 0, "set policy “week”")
	} else {
		refusesTheOldRelease(c.LoadedCluster, first, release)
	}
	c.Judge()
}

// wantCommonVersion waits until a node names the release that all members know.
func wantCommonVersion(c *rig.LoadedCluster, n *harness.Node, want string) {
	c.T.Helper()
	rig.Eventually(c.T, "all nodes know "+want+", says "+n.Name, func() bool {
		body, err := n.Get("/api/v1/cluster")
		var now admin.Cluster
		return err == nil && json.Unmarshal(body, &now) == nil && now.CommonVersion == want
	})
}

// refusesTheOldRelease starts a node with the old release, once as the member that
// it is and once as one that wants to join with an empty disk. Both must end and
// say why. Then it goes on with the new release.
func refusesTheOldRelease(c *rig.LoadedCluster, n *harness.Node, release *harness.Release) {
	c.T.Helper()
	n.Stop()
	downgrade := func() error { return n.TryDowngrade(release) }
	refusesUnchanged(c.T, n, downgrade, refusedByRelease)
	kept := n.DataDir + "-kept"
	if err := os.Rename(n.DataDir, kept); err != nil {
		c.T.Fatal(err)
	}
	if err := downgrade(); err == nil || !strings.Contains(n.LogSinceStart(), "upgrade this node") {
		c.T.Fatalf("a new node of the old release is not refused with advice (%v):\n%s", err, n.LogSinceStart())
	}
	if err := errors.Join(os.RemoveAll(n.DataDir), os.Rename(kept, n.DataDir), n.TryUpgrade()); err != nil {
		c.T.Fatal(err)
	}
}
