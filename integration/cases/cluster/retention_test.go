//go:build cases

package cluster

import (
	"net/http"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A leader is frozen while its stream's retention is lengthened. It wakes after the old limit has passed, and leads again.
// No replica may delete a message.
func TestRetention_frozenLeaderDeletesNothing(t *testing.T) {
	t.Parallel()
	const age = 20 * time.Second
	const path = "/api/v1/streams/%2F/s"
	c := harness.StartCluster(t, 3, rig.RetainOften...)
	n := &rig.NumberedNode{T: t, Node: c.Nodes[0], Next: map[string]int{}}
	n.Connect()
	n.Create("s", "max-age", "20s")
	written := time.Now()
	n.Units("s", 5)
	frozen := c.Leader("s")
	n.Node = c.Others(frozen)[0]
	frozen.Pause()
	rig.Eventually(t, "another node leads", func() bool {
		var s admin.Stream
		return n.Node.Call("GET", path, nil, &s) == nil && s.Leader != "" && s.Leader != frozen.Name
	})
	n.Node.Request("PUT", path+"/retention", map[string]string{"max-age": "7D"}).Want(t, http.StatusOK)
	if took := time.Since(written); took >= age {
		t.Fatalf("the limit was lengthened only after %v", took)
	}
	time.Sleep(time.Until(written.Add(age + 3*time.Second)))
	frozen.Continue()

	rig.Retry(t, rig.UsableWithin, func() error {
		return n.Node.Call("PUT", path+"/leader", admin.LeaderRequest{Node: frozen.Name}, nil)
	})
	for _, node := range c.Nodes {
		n.Node = node
		rig.Retry(t, rig.UsableWithin, func() error { return node.Call("POST", path+"/retention/run", nil, nil) })
		n.Connect()
		if first := n.Read("s", rig.FromFirst); first != 0 {
			t.Errorf("V21: %s has lost %d of %d messages", node.Name, first, n.Next["s"])
		}
	}
}
