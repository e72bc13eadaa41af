//go:build cases

package cluster

import (
	"encoding/hex"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// These tests check that nodes find their own cluster again, and join no other one.

// togetherWithin is how soon after a restart or a long cut all nodes must be one
// cluster again.
const togetherWithin = 60 * time.Second

// whole reports whether a node sees a healthy cluster of the given size, apart from the expected kinds of problems.
func whole(n *harness.Node, members int, expected ...string) bool {
	var now admin.Cluster
	if err := n.Call(http.MethodGet, "/api/v1/cluster", nil, &now); err != nil {
		return false
	}
	up := 0
	for _, m := range now.Members {
		if m.State == "up" {
			up++
		}
	}
	others := slices.DeleteFunc(now.ProblemDetails, func(p admin.Problem) bool { return slices.Contains(expected, p.Kind) })
	return now.Seen && up == members && now.WithoutLeader == 0 && len(others) == 0
}

// gathered waits until all nodes see each other.
func gathered(c *rig.LoadedCluster, expectedProblems ...string) time.Duration {
	c.T.Helper()
	begin := time.Now()
	for _, n := range c.Cluster.Nodes {
		for !whole(n, len(c.Cluster.Nodes), expectedProblems...) {
			if time.Since(begin) > togetherWithin {
				c.T.Fatalf("node %s does not see all others after %v", n.Name, togetherWithin)
			}
			pass(50 * time.Millisecond)
		}
	}
	return time.Since(begin)
}

// meetOtherCluster restarts the third node, whose --join list leads to another cluster's node. A
// starting node stops asking once a majority has answered, so its peers pause until it has
// reported the stranger.
func meetOtherCluster(c *rig.LoadedCluster) {
	c.T.Helper()
	peers, moved := c.Cluster.Nodes[:2], c.Cluster.Nodes[2]
	moved.Stop()
	for _, n := range peers {
		n.Pause()
	}
	ready, err := moved.Launch()
	if err != nil {
		c.T.Fatal(err)
	}
	rig.Eventually(c.T, "the moved node meets the other cluster", func() bool {
		return strings.Contains(moved.LogSinceStart(), "another cluster")
	})
	for _, n := range peers {
		n.Continue()
	}
	if err := ready(); err != nil {
		c.T.Fatal(err)
	}
}

// Two clusters share a secret and their node names. One node of each swaps its addresses with the
// other.
func TestDiscovery_swappedAddresses(t *testing.T) {
	harness.LongCase(t)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(hex.EncodeToString(make([]byte, 32))+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var both []*rig.LoadedCluster
	ids := map[string]bool{}
	for range 2 {
		c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3, "--cluster-secret-file", secret)}
		c.Create()
		c.Start()
		both = append(both, c)
		for id := range rig.ClusterIDs(t, c.Cluster.Nodes) {
			ids[id] = true
		}
	}
	one, two := both[0].Cluster.Nodes[2], both[1].Cluster.Nodes[2]
	one.Stop()
	two.Stop()
	harness.SwapPlaces(one, two)
	var work sync.WaitGroup
	for _, c := range both {
		work.Go(func() { c.Cluster.Restart(c.Cluster.Nodes[2]) })
	}
	work.Wait()
	for _, c := range both {
		const split = "cluster_split" // the join lists now lead to the other cluster too
		took := gathered(c, split)
		rig.AwaitProblem(t, c.Cluster.Nodes[2], split)
		meetOtherCluster(c)
		gathered(c, split)
		now := rig.ClusterIDs(t, c.Cluster.Nodes)
		if len(now) != 1 {
			t.Errorf("clusters %v", now)
		}
		for id := range now {
			if !ids[id] {
				t.Errorf("a new cluster %s", id)
			}
			delete(ids, id)
		}
		t.Logf("FIGURE %s: a node at an address of another cluster's: all see each other after %d ms", t.Name(), took.Milliseconds())
	}
	for _, c := range both {
		c.Flows()
		c.Finish()
	}
}
