//go:build cases

package streams

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// awaitClosed waits for the checkpoints that logs write when they close.
func awaitClosed(t *testing.T, n *harness.Node) {
	t.Helper()
	rig.Eventually(t, n.Name+" has closed its replicas", func() bool {
		found, _ := filepath.Glob(filepath.Join(n.DataDir, "streams", "*", "CHECKPOINT"))
		return len(found) == foldersIn(t, n, "streams")
	})
}

// One node misses the messages and the deletion. The leader then dies, and the third node is
// restarted. That node alone must have everything.
func TestUndelete_withoutTheOldLeader(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "MILLRACE_TRACKING__INTERVAL_MIN=5s")
	c.Nodes[0].Run(t, "stream", "create", "s").Want(0)
	leader := c.Leader("s")
	if err := c.AwaitLevel("s"); err != nil {
		t.Fatal(err)
	}
	lagging, follower := c.Others(leader)[0], c.Others(leader)[1]
	lagging.Kill()
	rig.FillAndDelete(t, leader, "s", 500)
	awaitClosed(t, leader)
	leader.Kill()
	follower.Kill()
	c.Restart(lagging, follower)
	lagging.Run(t, "stream", "undelete", "s", "--as", "back").Want(0)
	rig.WantFilled(t, lagging, "back", 500)

	c.Restart(leader)
	for _, n := range c.Nodes { // the followers still run when these undeletes arrive
		n.Run(t, "stream", "delete", "back", "--yes").Want(0)
		n.Run(t, "stream", "undelete", "back").Want(0)
		rig.WantFilled(t, n, "back", 500)
	}
	leader.Run(t, "stream", "delete", "back", "--yes").Want(0)
	lagging.Kill()
	leader.Run(t, "stream", "purge", "back", "--yes").Want(0)
	c.Restart(lagging)
	for _, n := range c.Nodes {
		rig.Eventually(t, n.Name+" has removed the files", func() bool { return foldersIn(t, n, "streams")+foldersIn(t, n, "quarantine") == 0 })
	}
}

// An empty replica and a lagging one are a majority of nodes, but must not elect a leader.
func TestUndelete_afterCopiesWereGivenUp(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader, short, lagging := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	for _, name := range []string{"s", "doomed"} {
		leader.Run(t, "stream", "create", name).Want(0)
		leader.Run(t, "replica", "transfer", name, leader.Name).Want(0)
		if err := c.AwaitLevel(name); err != nil {
			t.Fatal(err)
		}
	}
	lagging.Kill()
	rig.FillAndDelete(t, leader, "s", 500)
	rig.FillAndDelete(t, leader, "doomed", 500)
	awaitClosed(t, leader)
	leader.Stop() // after a kill, it would keep its records and wait for a missing folder to return
	short.Kill()
	short.AddArgs("--disk-free-min", "900TB")
	c.Restart(short, lagging)
	rig.Eventually(t, "the short disk has given its copies up", func() bool { return foldersIn(t, short, "streams") == 0 })
	rig.RefusesUndelete(t, lagging, "s", "has 1 without n1")

	folders, _ := filepath.Glob(filepath.Join(leader.DataDir, "streams", "*-"+rig.DeletedOn(t, lagging)[1].ID))
	if len(folders) != 1 || os.RemoveAll(folders[0]) != nil {
		t.Fatalf("can't remove %v", folders)
	}
	short.Kill()
	short.AddArgs("--disk-free-min", "1MB")
	c.Restart(leader, short)
	rig.RefusesUndelete(t, leader, "doomed", "deleted stream not found")
	leader.Run(t, "stream", "undelete", "s").Want(0)
	for _, n := range c.Nodes {
		rig.WantFilled(t, n, "s", 500)
	}
	rig.Eventually(t, "the useless last copy is removed", func() bool { return foldersIn(t, lagging, "streams") == 1 })
}

func TestUndelete_oldestGivesWayBeforeAnAlarm(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	for _, name := range []string{"older", "newer"} {
		d.Create(name)
		rig.FillAndDelete(t, d.Node, name, 8000)
	}
	d.Leave(rig.AlarmBelow - 2*rig.MiB)
	rig.Eventually(t, "one stream is purged", func() bool { return len(rig.DeletedOn(t, d.Node)) == 1 })
	if log := d.Node.Log(); strings.Contains(log, "disk alarm") || strings.Contains(log, "getting low") {
		t.Error("the disk counted as low")
	}
	rig.RefusesUndelete(t, d.Node, "older", "space is needed")
	d.Node.Run(t, "stream", "undelete", "newer").Want(0)
	rig.WantFilled(t, d.Node, "newer", 8000)
}

func TestUndelete_givesWayWithoutDiskLimits(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t, "--disk-free-min", "0")
	d.Create("s")
	rig.FillAndDelete(t, d.Node, "s", 8000)
	awaitClosed(t, d.Node)
	d.Leave(0)
	rig.Eventually(t, "the stream is purged", func() bool { return len(rig.DeletedOn(t, d.Node)) == 0 })
}

// The only clock jumps by a year, while the node is down and again while it runs.
func TestUndelete_windowIgnoresClocks(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	const year = 365 * 24 * time.Hour
	n := harness.StartWithClock(t, 0)
	for _, name := range []string{"day", "second"} {
		n.Run(t, "stream", "create", name).Want(0)
	}
	rig.FillAndDelete(t, n, "day", 50)
	n.Stop()
	n.SetClock(year)
	n.AddArgs("MILLRACE_UNDELETE__WINDOW=1s")
	n.Restart()
	rig.FillAndDelete(t, n, "second", 50)
	n.SetClock(2 * year)
	rig.Eventually(t, "the short window has ended", func() bool { return foldersIn(t, n, "streams") == 1 })
	rig.RefusesUndelete(t, n, "second", "after undelete.window")
	n.Run(t, "stream", "undelete", "day").Want(0)
	rig.WantFilled(t, n, "day", 50)
}

// The nodes tell the metadata which deleted streams have messages, so the empty ones go first.
func TestUndelete_outlastsManyEmptyStreams(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	rig.WantCommand(t, n, "stream create orders", 0, "")
	rig.FillAndDelete(t, n, "orders", 50)
	for _, name := range []string{"a", "b"} {
		rig.WantCommand(t, n, "super create "+name+" --partitions 1000 --timeout 2m", 0, "")
		rig.WantCommand(t, n, "super delete "+name+" --yes --timeout 2m", 0, "")
	}
	rig.Eventually(t, "no more than the limit are kept", func() bool {
		return len(rig.GetJSON[admin.DeletedList](t, n, admin.DeletedPath).Streams) == catalog.DeletedMax
	})
	rig.WantCommand(t, n, "stream undelete a-0", 3, "when more than 2000 are kept")
	rig.WantCommand(t, n, "stream undelete orders", 0, "")
	rig.WantFilled(t, n, "orders", 50)
}
