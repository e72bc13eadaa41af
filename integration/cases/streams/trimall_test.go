//go:build cases

package streams

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A trim of all messages empties every replica of a stream with one unit. Offsets, stored offsets and
// later messages stay, also when the leader dies right after it.
func TestTrim_all(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.Nodes[0].Run(t, "stream", "create", "orders").Want(0)
	leader := c.Leader("orders")
	asked := c.Others(leader)[0]
	rig.WantCommand(t, asked, "stream trim orders --all --yes", 0, "the stream is empty")
	leader.Publish(t, "orders", harness.Messages(3, func(int) []byte { return client.WrapData(nil, []byte("old")) })...)
	rig.WantCommand(t, asked, "tracking set orders app 2", 0, "")
	harness.Must(t, c.AwaitLevel("orders"))

	rig.WantCommand(t, asked, "stream trim orders --all --before 1 --yes", 2, "only one")
	rig.WantCommand(t, asked, "stream trim orders --all", 2, "--yes")
	rig.WantData(t, asked, "V28", "stream trim orders --all --dry-run", "would delete 3 messages")
	if segments := rig.GetJSON[admin.Stream](t, asked, trimmedPath).Segments; segments != 1 {
		t.Errorf("a dry run has left %d segments", segments)
	}
	rig.WantData(t, asked, "V28", "stream trim orders --all --yes", "3 messages")
	leader.Publish(t, "orders", client.WrapData(nil, []byte("new")))
	leader.Kill()
	c.Leader("orders")
	leader.Restart()
	for _, n := range c.Nodes {
		rig.Eventually(t, "V17: "+n.Name+" has only the new message", func() bool {
			var s admin.Stream
			return n.Call("GET", fmt.Sprint(trimmedPath, "?node=", n.Name), nil, &s) == nil && s.FirstOffset == 3 && s.Messages == 1
		})
	}
	rig.WantData(t, asked, "V13", "tracking get orders app -o json", `"value": 2`)
	if got := asked.Run(t, "consume", "orders").Want(0); got != "new\n" {
		t.Errorf("M3: the stream has %q", got)
	}
}
