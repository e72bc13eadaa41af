package integration

import (
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// foundAlone starts the first node of a prepared cluster alone, and creates the streams. The others
// join when they are started.
func foundAlone(t *testing.T, cluster *harness.Cluster) *clusterTest {
	t.Helper()
	for _, n := range cluster.Nodes {
		n.AddArgs("--bootstrap-expect", "1")
	}
	cluster.Nodes[0].DropFlag("--join")
	cluster.Restart(cluster.Nodes[0])
	c := &clusterTest{t: t, cluster: cluster}
	c.create()
	return c
}

// awaitCopies waits until each stream has three replicas that count, on nodes that pass.
func (c *clusterTest) awaitCopies(what string, asked *harness.Node, pass func(nodes string) bool) {
	c.t.Helper()
	c.until("each stream has three replicas "+what, func() bool {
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
func (c *clusterTest) awaitVoters(what string, asked *harness.Node, pass func([]admin.Member) bool) {
	c.t.Helper()
	c.until(what, func() bool {
		var now admin.Cluster
		return asked.Call("GET", "/api/v1/cluster", nil, &now) == nil && now.Seen &&
			pass(slices.DeleteFunc(now.Members, func(m admin.Member) bool { return !m.Voter }))
	})
}

// kill ends nodes at one moment. Stores are judged against that moment, so a node must not wait
// until the one before it has exited.
func (c *clusterTest) kill(nodes ...*harness.Node) {
	now := time.Now()
	for _, s := range c.streams {
		s.traffic.Killed(now)
	}
	var dying sync.WaitGroup
	for _, n := range nodes {
		dying.Go(n.Kill)
	}
	dying.Wait()
}

// TestCluster_growsAndReplacesAMachine grows one node to three under load, and replaces the first
// by a new machine. The only commands are those that start and remove nodes.
func TestCluster_growsAndReplacesAMachine(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	c := foundAlone(t, harness.NewCluster(t, 4))
	n1, n2, n3, n4 := c.cluster.Nodes[0], c.cluster.Nodes[1], c.cluster.Nodes[2], c.cluster.Nodes[3]
	c.start()
	c.cluster.Restart(n2, n3)
	c.awaitCopies("after the growth", n1, on("n1 n2 n3"))
	c.awaitVoters("all three vote", n1, func(voters []admin.Member) bool { return len(voters) == 3 })

	c.kill(n1)
	c.flows()
	wantCommand(t, n2, "cluster remove n1 --yes --wait", 0, "n1 is removed")
	c.cluster.Restart(n4)
	c.awaitCopies("after the replacement", n2, on("n2 n3 n4"))
	c.flows()
	c.cluster.Nodes = c.cluster.Others(n1)
	c.finish()
}

// TestCluster_survivesARack adds racks to a cluster that began in one, and then loses that one.
// Nobody gives a command.
func TestCluster_survivesARack(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	cluster := harness.NewCluster(t, 6, "--replicas-replace-after", "2s")
	for i, n := range cluster.Nodes {
		n.AddArgs("--node-rack", "aaabbc"[i:i+1])
	}
	c := foundAlone(t, cluster)
	rackA, n4, n6 := cluster.Nodes[:3], cluster.Nodes[3], cluster.Nodes[5]
	c.start()
	cluster.Restart(cluster.Nodes[1:5]...)
	c.awaitVoters("the first five vote", n4, func(voters []admin.Member) bool { return len(voters) == 5 })
	c.awaitCopies("in two racks", n4, func(string) bool { return true })
	cluster.Restart(n6)
	c.awaitVoters("a vote moves to the third rack", n4, func(voters []admin.Member) bool { return len(voters) == 5 && voters[4].Rack == "c" })
	c.awaitCopies("in three racks", n4, func(nodes string) bool { return nodes[:2] < "n4" && nodes[3:5] >= "n4" && nodes[6:] == "n6" })

	c.kill(rackA...)
	c.flows()
	c.awaitCopies("without the dead rack", n4, on("n4 n5 n6"))
	c.awaitVoters("the dead nodes lose their votes", n4, func(voters []admin.Member) bool { return len(voters) == 3 && voters[0].Node == "n4" })

	c.kill(n6) // the cluster can bear a further failure
	c.flows()
	cluster.Restart(append(slices.Clone(rackA), n6)...)
	c.awaitVoters("the nodes return and vote", n4, func(voters []admin.Member) bool { return len(voters) == 5 && voters[0].Rack == "a" })
	c.awaitCopies("in three racks again", n4, func(nodes string) bool { return nodes[:2] < "n4" && nodes[3:5] >= "n4" && nodes[6:] == "n6" })
	c.finish()
}

// createShort creates a stream through a node, and takes one of its three replicas away.
func (c *clusterTest) createShort(n *harness.Node, name string) {
	c.t.Helper()
	wantCommand(c.t, n, "stream create "+name, 0, "")
	wantCommand(c.t, n, "replica remove "+name+" n2 --yes --wait", 0, "")
}

// wantNoCopying checks that streams from createShort keep two replicas after an upgrade. A later
// stream gets its third one meanwhile, which shows that the cluster would have copied by then.
func (c *clusterTest) wantNoCopying(names ...string) {
	c.t.Helper()
	n := c.cluster.Nodes[0]
	replicas := func(name string) int { return len(getJSON[admin.Stream](c.t, n, "/api/v1/streams/%2F/"+name).Replicas) }
	c.createShort(n, "later")
	wantCommand(c.t, n, "replica count later 3", 0, "wants 3 replicas, not 2")
	c.until("the later stream gets its replica", func() bool {
		return replicas("later") == 3 && getJSON[admin.Cluster](c.t, n, "/api/v1/cluster").UnderReplicated == 0
	})
	wantCommand(c.t, n, "replica count later 1", 2, "This deletes replicas of 1 stream (later)")
	for _, name := range names {
		if got := replicas(name); got != 2 {
			c.t.Errorf("%s has %d replicas after the upgrade, and had 2", name, got)
		}
	}
	advice := getJSON[admin.Cluster](c.t, n, "/api/v1/cluster").Advice
	if !slices.ContainsFunc(advice, func(p admin.Problem) bool { return p.Kind == "few_replicas" && strings.Contains(p.Text, names[0]) }) {
		c.t.Errorf("no advice names the streams that could have more replicas: %+v", advice)
	}
}
