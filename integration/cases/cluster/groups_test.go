//go:build cases

package cluster

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A group of Go clients stays balanced through a restart, a crash, leaves and joins. Its members return
// after the crash, so it does not wait for the group's timeout.
func TestGroup_staysBalanced(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--stream-group-patience", "10m")
	g := rig.NewGroup(t, c, 6)
	g.Join("a", "b", "c", "d", "e", "worker-f")
	g.AwaitBalanced()
	rig.WantCommand(t, c.Nodes[0], "consumer groups", 0, "worker-f")

	stopped := c.Leader("sales-0")
	stopped.Stop()
	c.Restart(stopped)
	g.AwaitBalanced()

	g.AwaitReplicas()
	c.Leader("sales-1").Kill()
	g.AwaitBalanced()

	g.Leave("b")
	g.Leave("d")
	g.Join("g")
	g.AwaitBalanced()
}
