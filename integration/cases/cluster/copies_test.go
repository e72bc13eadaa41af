//go:build cases

package cluster

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// foundAlone starts the first node of a prepared cluster alone, and creates the streams. The others
// join when they are started.
func foundAlone(t *testing.T, cluster *harness.Cluster) *rig.LoadedCluster {
	t.Helper()
	for _, n := range cluster.Nodes {
		n.AddArgs("--bootstrap-expect", "1")
	}
	cluster.Nodes[0].DropFlag("--join")
	cluster.Restart(cluster.Nodes[0])
	c := &rig.LoadedCluster{T: t, Cluster: cluster}
	c.Create()
	return c
}

// awaitCopies waits until each stream has three replicas that count, on nodes that pass.
func awaitCopies(c *rig.LoadedCluster, what string, asked *harness.Node, pass func(nodes string) bool) {
	c.T.Helper()
	rig.Eventually(c.T, "each stream has three replicas "+what, func() bool {
		var list []admin.Stream
		var now admin.Cluster
		if asked.Call("GET", "/api/v1/streams", nil, &list) != nil || asked.Call("GET", "/api/v1/cluster", nil, &now) != nil {
			return false
		}
		return now.UnderReplicated == 0 && !slices.ContainsFunc(list, func(s admin.Stream) bool {
			return len(s.Replicas) != 3 || !pass(strings.Join(s.Replicas, " "))
		})
	})
}

func on(want string) func(string) bool { return func(nodes string) bool { return nodes == want } }

// awaitVoters waits until the nodes that vote on metadata pass.
func awaitVoters(c *rig.LoadedCluster, what string, asked *harness.Node, pass func([]admin.Member) bool) {
	c.T.Helper()
	rig.Eventually(c.T, what, func() bool {
		var now admin.Cluster
		return asked.Call("GET", "/api/v1/cluster", nil, &now) == nil && now.Seen &&
			pass(slices.DeleteFunc(now.Members, func(m admin.Member) bool { return !m.Voter }))
	})
}

// TestCluster_growsAndReplacesAMachine grows one node to three under load, and replaces the first
// by a new machine. The only commands are those that start and remove nodes.
func TestCluster_growsAndReplacesAMachine(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := foundAlone(t, harness.NewCluster(t, 4))
	n1, n2, n3, n4 := c.Cluster.Nodes[0], c.Cluster.Nodes[1], c.Cluster.Nodes[2], c.Cluster.Nodes[3]
	c.Start()
	c.Cluster.Restart(n2, n3)
	awaitCopies(c, "after the growth", n1, on("n1 n2 n3"))
	awaitVoters(c, "all three vote", n1, func(voters []admin.Member) bool { return len(voters) == 3 })

	c.Kill(n1)
	c.Flows()
	rig.WantCommand(t, n2, "cluster remove n1 --yes --wait", 0, "n1 is removed")
	c.Cluster.Restart(n4)
	awaitCopies(c, "after the replacement", n2, on("n2 n3 n4"))
	c.Flows()
	c.Cluster.Nodes = c.Cluster.Others(n1)
	c.Finish()
}

// TestCluster_survivesARack adds racks to a cluster that began in one, and then loses that one.
// Nobody gives a command.
func TestCluster_survivesARack(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	cluster := harness.NewCluster(t, 6, "--replicas-replace-after", "2s")
	for i, n := range cluster.Nodes {
		n.AddArgs("--node-rack", "aaabbc"[i:i+1])
	}
	c := foundAlone(t, cluster)
	rackA, n4, n6 := cluster.Nodes[:3], cluster.Nodes[3], cluster.Nodes[5]
	c.Start()
	cluster.Restart(cluster.Nodes[1:5]...)
	awaitVoters(c, "the first five vote", n4, func(voters []admin.Member) bool { return len(voters) == 5 })
	awaitCopies(c, "in two racks", n4, func(string) bool { return true })
	cluster.Restart(n6)
	awaitVoters(c, "a vote moves to the third rack", n4, func(voters []admin.Member) bool { return len(voters) == 5 && voters[4].Rack == "c" })
	awaitCopies(c, "in three racks", n4, func(nodes string) bool { return nodes[:2] < "n4" && nodes[3:5] >= "n4" && nodes[6:] == "n6" })

	c.Kill(rackA...)
	c.Flows()
	awaitCopies(c, "without the dead rack", n4, on("n4 n5 n6"))
	awaitVoters(c, "the dead nodes lose their votes", n4, func(voters []admin.Member) bool { return len(voters) == 3 && voters[0].Node == "n4" })

	c.Kill(n6) // the cluster can bear a further failure
	c.Flows()
	cluster.Restart(append(slices.Clone(rackA), n6)...)
	awaitVoters(c, "the nodes return and vote", n4, func(voters []admin.Member) bool { return len(voters) == 5 && voters[0].Rack == "a" })
	awaitCopies(c, "in three racks again", n4, func(nodes string) bool { return nodes[:2] < "n4" && nodes[3:5] >= "n4" && nodes[6:] == "n6" })
	c.Finish()
}
