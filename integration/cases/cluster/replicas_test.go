//go:build cases

package cluster

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// In these tests an operator changes the replicas of streams while publishers write.

// fill publishes the given number of bytes to a stream.
func fill(c *rig.LoadedCluster, s *rig.LoadedStream, bytes int) {
	c.T.Helper()
	conn := c.Dial(c.Cluster.Leader(s.Name))
	defer conn.Close()
	rig.PublishNoted(c.T, conn, client.PublisherConfig{Stream: s.Name, Window: 1024}, s.Ledger, rig.FillProducer, bytes/rig.FillBytes, rig.FillBytes)
}

// changeReplicas asks for a change of replicas and returns the answer.
func changeReplicas(c *rig.LoadedCluster, asked *harness.Node, method string, s *rig.LoadedStream, path string) (int, string) {
	c.T.Helper()
	answer := asked.Request(method, "/api/v1/streams/%2F/"+s.Name+"/replicas/"+path, nil)
	harness.Must(c.T, answer.Err)
	return answer.Status, answer.Body
}

// mustChange is changeReplicas for a change that must be accepted.
func mustChange(c *rig.LoadedCluster, asked *harness.Node, method string, s *rig.LoadedStream, path string) {
	c.T.Helper()
	if status, body := changeReplicas(c, asked, method, s, path); status != http.StatusAccepted {
		c.T.Fatalf("%s %s of %s: %d: %s", method, path, s.Name, status, body)
	}
}

// An operator removes the replicas of a node that is down, and the node deletes their files when it
// returns. A change that would cost a majority is refused with a reason.
func TestReplicas_nodeThatIsLost(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3)}
	c.Create()
	c.Start()
	s := c.Streams[0]
	lost := c.Cluster.Others(c.Cluster.Leader(s.Name))[1] // not the first node, which await asks
	here := c.Cluster.Others(lost)
	c.Kill(lost)
	c.Flows()
	c.Await("the node counts as down", s, func(list []admin.Replica) bool {
		return slices.ContainsFunc(list, func(r admin.Replica) bool { return r.Node == lost.Name && r.State == "down" })
	})
	status, body := changeReplicas(c, here[0], "DELETE", s, here[1].Name)
	if status != http.StatusPreconditionFailed || !strings.Contains(body, lost.Name+" (does not answer)") {
		t.Errorf("remove a second one: %d: %s", status, body)
	}
	mustChange(c, here[0], "DELETE", s, lost.Name)
	c.Await("the lost node's replica is gone", s, rig.IsGone(lost))
	c.Flows()
	status, body = changeReplicas(c, here[0], "PUT", s, lost.Name)
	if status != http.StatusPreconditionFailed || !strings.Contains(body, "does not answer") {
		t.Errorf("add one on a node that is down: %d: %s", status, body)
	}
	c.Cluster.Restart(lost)
	cleaned := rig.Within(t, "the files have left "+lost.Name, rig.UsableWithin, func() bool { return !holds(c, lost, s) })
	for _, other := range c.Streams[1:] {
		if !holds(c, lost, other) {
			t.Errorf("the files of %s are gone from %s too", other.Name, lost.Name)
		}
	}
	mustChange(c, lost, "PUT", s, lost.Name)
	c.Await("it has one again", s, rig.Counts(lost))
	t.Logf("FIGURE replicas: a node whose replica was removed while it was down deleted the files %d ms after it was ready", cleaned.Milliseconds())
	for _, s := range c.Streams {
		c.Level(s)
	}
	c.Finish()
}

// holds tells whether a node has a stream's files.
func holds(c *rig.LoadedCluster, n *harness.Node, s *rig.LoadedStream) bool {
	c.T.Helper()
	stats := rig.GetJSON[admin.Stream](c.T, c.Cluster.Nodes[0], "/api/v1/streams/%2F/"+s.Name)
	folders, err := harness.Folders(n.DataDir, fmt.Sprintf("*-%s", stats.Incarnation))
	if err != nil {
		c.T.Fatal(err)
	}
	return len(folders) > 0
}

// One node leads all streams, and a balance spreads the leaders.
func TestReplicas_balance(t *testing.T) {
	t.Parallel()
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 3)}
	c.CreateWith(map[string]string{"queue-leader-locator": "client-local"})
	c.Start()
	first := c.Cluster.Nodes[0]
	for _, s := range c.Streams {
		c.Move(s, first)
	}
	ask := func(query string) (b admin.Balance) {
		harness.Must(t, c.Cluster.Nodes[1].Call("POST", "/api/v1/cluster/balance"+query, nil, &b))
		return b
	}
	if plan := ask("?dry_run=true"); len(plan.Leaders) != 2 || !plan.DryRun {
		t.Errorf("the plan is %+v, not of two leaders", plan)
	}
	for _, s := range c.Streams {
		if at := c.Cluster.Leader(s.Name); at != first {
			t.Errorf("a plan moved the leader of %s to %s", s.Name, at.Name)
		}
	}
	ask("")
	led := func() map[string]int {
		led := map[string]int{}
		for _, s := range c.Streams {
			led[c.Cluster.Leader(s.Name).Name]++
		}
		return led
	}
	rig.Eventually(t, "each node leads a stream", func() bool { return len(led()) == 3 })
	c.Finish()
}

// A replica is added to a trimmed stream, and its node is killed at once. The replica begins at the
// same offset as the others, also after the restart.
func TestReplicas_ofATrimmedStream(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	c := &rig.LoadedCluster{T: t, Cluster: harness.StartCluster(t, 4, "--retention-interval", "100ms")}
	c.CreateWith(map[string]string{"initial-cluster-size": "3", "max-length-bytes": "1000000"})
	s := c.Streams[0]
	fill(c, s, rig.FillDefault)
	var fourth *harness.Node
	for _, n := range c.Cluster.Nodes {
		if rig.IsGone(n)(c.Replicas(n, s)) {
			fourth = n
		}
	}
	for round := range 3 {
		mustChange(c, c.Cluster.Others(fourth)[0], "PUT", s, fourth.Name)
		time.Sleep(time.Duration(round*40) * time.Millisecond) // somewhere in its start
		fourth.Kill()
		c.Cluster.Restart(fourth)
		c.Await("the killed replica counts", s, rig.Counts(fourth))
		if err := c.Cluster.AwaitLevel(s.Name); err != nil {
			t.Fatal(err)
		}
		first, leads := c.Stats(fourth, s).FirstOffset, c.Stats(c.Cluster.Leader(s.Name), s).FirstOffset
		if first == 0 || first > leads {
			t.Errorf("round %d: the new replica begins at %d, its leader at %d", round, first, leads)
		}
		if round < 2 {
			mustChange(c, fourth, "DELETE", s, fourth.Name)
			c.Await("it is gone again", s, rig.IsGone(fourth))
		}
	}
	if err := c.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}
