//go:build cases

package upgrades

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

var bothWaysOut = []string{"either upgrade all its nodes to " + harness.LastRelease.Name + ".0 first", "or stop them all and start them with this release"}

// launchUpgraded starts a node with the build that is tested, and does not wait for it.
func launchUpgraded(t *testing.T, n *harness.Node) (awaitReady func() error) {
	t.Helper()
	n.UseTested()
	awaitReady, err := n.Launch()
	harness.Must(t, err)
	return awaitReady
}

// awaitUnready waits until a node's readiness check and its log give a reason with all parts.
func awaitUnready(t *testing.T, n *harness.Node, parts ...string) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		answer := n.Request(http.MethodGet, "/readyz", nil)
		for _, part := range parts {
			if answer.Status != http.StatusServiceUnavailable || !strings.Contains(answer.Body, part) || !strings.Contains(n.LogSinceStart(), part) {
				return fmt.Errorf("%s does not say %q in its log and its check: %d %s", n.Name, part, answer.Status, answer.Body)
			}
		}
		return nil
	})
}

// awaitMembers waits until a node lists exactly these members, each as "NAME STATE RELEASE".
func awaitMembers(t *testing.T, asked *harness.Node, want ...string) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		var got []string
		for _, m := range rig.GetJSON[admin.Cluster](t, asked, "/api/v1/cluster").Members {
			got = append(got, fmt.Sprint(m.Node, " ", m.State, " ", minorOf(m.Version)))
		}
		if diff := cmp.Diff(want, got); diff != "" {
			return fmt.Errorf("the members differ (-want +got):\n%s", diff)
		}
		return nil
	})
}

// minorOf cuts a version such as 0.9.0 to 0.9.
func minorOf(version string) string {
	numbers := strings.SplitN(version, ".", 3)
	return strings.Join(numbers[:min(2, len(numbers))], ".")
}

func member(n *harness.Node, state string, release *harness.Release) string {
	return n.Name + " " + state + " " + release.Name
}

// startBeforeASpare starts three nodes of a release, and prepares a fourth.
func startBeforeASpare(t *testing.T, release *harness.Release) (c *harness.Cluster, spare *harness.Node) {
	c = harness.NewCluster(t, 4, "--bootstrap-expect", "3", harness.WithKafka)
	spare = c.Nodes[3]
	t.Cleanup(func() { c.Nodes = append(c.Nodes[:3], spare) }) // so that the harness ends it too
	c.Nodes = c.Nodes[:3]
	for _, n := range c.Nodes {
		n.Use(release.Binary(t))
	}
	c.Restart(c.Nodes...)
	return c, spare
}

// One node of an older cluster is upgraded as if the cluster could roll. It stays out and says why, the others go on
// without it, and it can go back.
func TestFloor_upgradedNodeStaysOut(t *testing.T) {
	t.Parallel()
	old := harness.BelowFloor
	c := rig.NewWatchedCluster(t, old.StartCluster(t, 3, harness.WithKafka), nil)
	n1, n2, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2]
	for _, s := range c.Streams {
		c.Level(s)
	}
	n1.Stop()
	launchUpgraded(t, n1)
	awaitUnready(t, n1, bothWaysOut...)
	awaitMembers(t, n2, member(n1, "down", old), member(n2, "up", old), member(n3, "up", old))
	harness.Must(t, c.Dial(n2).Create(t.Context(), "meanwhile", nil))
	c.Flows()

	n1.Stop()
	harness.Must(t, n1.TryDowngrade(old))
	awaitMembers(t, n2, member(n1, "up", old), member(n2, "up", old), member(n3, "up", old))
	c.Judge()
}

// An empty node is never admitted to an older cluster, under a new name or under that of a member that has lost its disk.
// The old release can then join with the same data directory.
func TestFloor_emptyNodeStaysOut(t *testing.T) {
	t.Parallel()
	old := harness.BelowFloor
	c, n4 := startBeforeASpare(t, old)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	awaitVotes(t, n1, 3)
	n3.Kill()
	harness.Must(t, os.RemoveAll(n3.DataDir))
	for _, n := range []*harness.Node{n3, n4} {
		launchUpgraded(t, n)
	}
	for _, n := range []*harness.Node{n3, n4} {
		awaitUnready(t, n, bothWaysOut...)
	}
	awaitMembers(t, n1, member(n1, "up", old), member(n2, "up", old), member(n3, "down", old))
	awaitVotes(t, n1, 3)
	harness.Must(t, rig.Dial(t, n1).Create(t.Context(), "meanwhile", nil))

	for _, n := range []*harness.Node{n3, n4} {
		n.Stop()
		harness.Must(t, n.TryDowngrade(old))
	}
	awaitMembers(t, n1, member(n1, "up", old), member(n2, "up", old), member(n3, "up", old), member(n4, "up", old))
}

func awaitVotes(t *testing.T, asked *harness.Node, want int) {
	t.Helper()
	rig.Eventually(t, fmt.Sprint(want, " nodes vote"), func() bool {
		members := rig.GetJSON[admin.Cluster](t, asked, "/api/v1/cluster").Members
		return len(slices.DeleteFunc(members, func(m admin.Member) bool { return !m.Voter })) >= want
	})
}

// A cluster of the last release takes nodes whose data directories don't show its version: a new one, one in place of a
// lost disk, and a member that has lost its journal. Each can still go back.
func TestFloor_nodesJoinTheLastRelease(t *testing.T) {
	t.Parallel()
	last := harness.LastRelease
	cluster, n4 := startBeforeASpare(t, last)
	c := rig.NewWatchedCluster(t, cluster, nil)
	n1, n2, n3 := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	for _, row := range []struct {
		node  *harness.Node
		loses string
	}{{n4, n4.DataDir}, {n3, n3.DataDir}, {n2, filepath.Dir(journalPath(n2))}} {
		for _, s := range c.Streams {
			c.Await("all replicas count", s, func(r []admin.Replica) bool {
				return !slices.ContainsFunc(cluster.Nodes, func(n *harness.Node) bool { return !rig.Counts(n)(r) })
			})
		}
		row.node.Kill()
		harness.Must(t, os.RemoveAll(row.loses))
		harness.Must(t, row.node.TryUpgrade())
		c.Flows()
		awaitVotes(t, n1, 3)
	}
	rig.WantEachServes(t, []*harness.Node{n2, n3, n4}, "mixed")
	n4.Stop()
	harness.Must(t, n4.TryDowngrade(last))
	cluster.Nodes = append(cluster.Nodes, n4)
	c.Judge()
}

// A waiting cluster takes no further node, because that would stay out of it if it went back.
func TestFloor_takesNoNewcomerWhileItWaits(t *testing.T) {
	t.Parallel()
	old := harness.BelowFloor
	c, n4 := startBeforeASpare(t, old)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	awaitVotes(t, n1, 3)
	for _, n := range c.Nodes {
		n.Kill()
	}
	for _, n := range []*harness.Node{n1, n2, n4} {
		launchUpgraded(t, n)
	}
	awaitUnready(t, n4, "takes no further node until every member has started with this release; missing: n3")
	for _, n := range []*harness.Node{n1, n2, n4} {
		n.Stop()
		n.Use(old.Binary(t))
	}
	c.Restart(n1, n2)
	awaitMembers(t, n1, member(n1, "up", old), member(n2, "up", old), member(n3, "down", old))
}

// After a full stop, the nodes wait for the last member and name it. Until it has started they can all go back.
func TestFloor_waitsForTheLastMember(t *testing.T) {
	t.Parallel()
	waitForTheLastMember(t, harness.BelowFloor, harness.WithKafka)
}

func waitForTheLastMember(t *testing.T, old *harness.Release, args ...string) {
	c := rig.NewWatchedCluster(t, old.StartCluster(t, 3, args...), nil)
	nodes := c.Cluster.Nodes
	stopAll(c.LoadedCluster)
	for _, n := range nodes[:2] {
		launchUpgraded(t, n)
	}
	for _, n := range nodes[:2] {
		awaitUnready(t, n, "waits until every member has started with this release; missing: n3;", "remove it there")
	}
	nodes[0].Stop()
	nodes[1].Kill()
	for _, n := range nodes {
		n.Use(old.Binary(t))
	}
	c.Cluster.Restart(nodes...)
	c.Flows()

	stopAll(c.LoadedCluster)
	upgradeAll(c.Cluster)
	c.Flows()
	c.Judge()
}
