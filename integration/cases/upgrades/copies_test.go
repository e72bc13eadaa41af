//go:build cases

package upgrades

import (
	"net/http"
	"strings"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// createShort creates a stream through a node, and takes one of its three replicas away. The node may be of any release.
func createShort(c *rig.LoadedCluster, n *harness.Node, name string) {
	c.T.Helper()
	harness.Must(c.T, c.Dial(n).Create(c.T.Context(), name, nil))
	path := "/api/v1/streams/%2F/" + name
	rig.Retry(c.T, rig.UsableWithin, func() error { return n.Request(http.MethodDelete, path+"/replicas/n2", nil).Failure() })
	rig.Eventually(c.T, name+" has two replicas", func() bool { return len(rig.GetJSON[admin.Stream](c.T, n, path).Replicas) == 2 })
}

// wantNoCopying checks that streams from createShort keep two replicas after an upgrade. A later
// stream gets its third one meanwhile, which shows that the cluster would have copied by then.
func wantNoCopying(c *rig.LoadedCluster, names ...string) {
	c.T.Helper()
	n := c.Cluster.Nodes[0]
	replicas := func(name string) int {
		return len(rig.GetJSON[admin.Stream](c.T, n, "/api/v1/streams/%2F/"+name).Replicas)
	}
	createShort(c, n, "later")
	rig.WantCommand(c.T, n, "replica count later 3", 0, "has replication factor 3, instead of 2")
	rig.Eventually(c.T, "the later stream gets its replica", func() bool {
		return replicas("later") == 3 && rig.GetJSON[admin.Cluster](c.T, n, "/api/v1/cluster").UnderReplicated == 0
	})
	rig.WantCommand(c.T, n, "replica count later 1", 2, "This deletes replicas of 1 stream (later)")
	for _, name := range names {
		if got := replicas(name); got != 2 {
			c.T.Errorf("%s has %d replicas after the upgrade, and had 2", name, got)
		}
	}
}

// followAdviceOnReplicas gives the streams that kept their few replicas in an upgrade the declared number.
func followAdviceOnReplicas(c *rig.LoadedCluster, name string) {
	c.T.Helper()
	n := c.Cluster.Nodes[0]
	advice := rig.AwaitProblem(c.T, n, "few_replicas")
	if !strings.Contains(advice.Text, name) {
		c.T.Errorf("the advice does not name %s: %s", name, advice.Text)
	}
	advice.Run("replica count --all declared", "")
	advice.Ends()
	rig.Eventually(c.T, name+" gets its third replica", func() bool {
		return len(rig.GetJSON[admin.Stream](c.T, n, "/api/v1/streams/%2F/"+name).Replicas) == 3
	})
}
