package integration

import (
	"encoding/hex"
	"encoding/json"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// Whether nodes find each other again, and nobody else.

// togetherWithin is how soon after a restart or a long cut all nodes must be one
// company again.
const togetherWithin = 60 * time.Second

// whole tells whether a node finds nothing wrong with a cluster of so many.
func whole(n *harness.Node, members int) bool {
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
	return now.Seen && up == members && now.WithoutLeader == 0 && len(now.Problems) == 0
}

// clusterIDs are those that nodes have written down, without those that have none.
func clusterIDs(t *testing.T, nodes []*harness.Node) map[string][]string {
	t.Helper()
	found := map[string][]string{}
	for _, n := range nodes {
		text, err := os.ReadFile(filepath.Join(n.DataDir, "node.json"))
		if os.IsNotExist(err) {
			continue
		}
		var id struct{ Cluster string }
		if err == nil {
			err = json.Unmarshal(text, &id)
		}
		if err != nil {
			t.Fatalf("node %s: %v", n.Name, err)
		}
		if id.Cluster != "" {
			found[id.Cluster] = append(found[id.Cluster], n.Name)
		}
	}
	return found
}

// gathered waits until all nodes see each other.
func (c *clusterTest) gathered() time.Duration {
	c.t.Helper()
	begin := time.Now()
	for _, n := range c.cluster.Nodes {
		for !whole(n, len(c.cluster.Nodes)) {
			if time.Since(begin) > togetherWithin {
				c.t.Fatalf("node %s does not see all others after %v", n.Name, togetherWithin)
			}
			pass(50 * time.Millisecond)
		}
	}
	return time.Since(begin)
}

// meetOtherCluster restarts the third node, whose --join list leads to another cluster's node. A
// starting node stops asking once a majority has answered, so its peers pause until it has
// reported the stranger.
func (c *clusterTest) meetOtherCluster() {
	c.t.Helper()
	peers, moved := c.cluster.Nodes[:2], c.cluster.Nodes[2]
	moved.Stop()
	for _, n := range peers {
		n.Pause()
	}
	ready, err := moved.Launch()
	if err != nil {
		c.t.Fatal(err)
	}
	eventually(c.t, "the moved node meets the other cluster", func() bool {
		return strings.Contains(moved.LogSinceStart(), "another cluster")
	})
	for _, n := range peers {
		n.Continue()
	}
	if err := ready(); err != nil {
		c.t.Fatal(err)
	}
}

// TestCompany_swappedAddresses has two clusters that share a secret, and names of
// nodes, and swaps the addresses of one node each.
func TestCompany_swappedAddresses(t *testing.T) {
	harness.LongCase(t)
	secret := filepath.Join(t.TempDir(), "secret")
	if err := os.WriteFile(secret, []byte(hex.EncodeToString(make([]byte, 32))+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	var both []*clusterTest
	ids := map[string]bool{}
	for range 2 {
		c := &clusterTest{t: t, cluster: harness.StartCluster(t, 3, "--cluster-secret-file", secret)}
		c.create()
		c.start()
		both = append(both, c)
		for id := range clusterIDs(t, c.cluster.Nodes) {
			ids[id] = true
		}
	}
	one, two := both[0].cluster.Nodes[2], both[1].cluster.Nodes[2]
	one.Stop()
	two.Stop()
	harness.SwapPlaces(one, two)
	var work sync.WaitGroup
	for _, c := range both {
		work.Go(func() { c.cluster.Restart(c.cluster.Nodes[2]) })
	}
	work.Wait()
	for _, c := range both {
		took := c.gathered()
		c.meetOtherCluster()
		c.gathered()
		now := clusterIDs(t, c.cluster.Nodes)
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
		c.flows()
		c.finish()
	}
}
