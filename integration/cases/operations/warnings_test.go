//go:build cases

package operations

import (
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A good start logs no warning. When one of three nodes dies, the others warn only about that.
func TestWarnings_areForPeople(t *testing.T) {
	// Not parallel: on a busy machine a node may stall, and the others rightly warn of that.
	alone := harness.Start(t)
	c := harness.StartCluster(t, 3)
	conn := rig.Dial(t, c.Nodes[0])
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	for _, n := range append(slices.Clone(c.Nodes), alone) {
		for _, line := range rig.Warnings(n.Log()) {
			t.Errorf("%s starts well and warns: %s", n.Name, line)
		}
	}
	gone := c.MetaLeader()
	before := map[*harness.Node]int{}
	for _, n := range c.Others(gone) {
		before[n] = len(n.Log())
	}
	gone.Kill()
	for _, n := range c.Others(gone) {
		rig.Eventually(t, n.Name+" warns", func() bool { return len(rig.Warnings(n.Log()[before[n]:])) > 0 })
	}
	c.MetaLeader()
	c.Leader("orders")
	for _, n := range c.Others(gone) {
		for _, line := range rig.Warnings(n.Log()[before[n]:]) {
			if !strings.Contains(line, "a node does not answer") || !strings.Contains(line, "node="+gone.Name) {
				t.Errorf("%s warns when %s is killed: %s", n.Name, gone.Name, line)
			}
		}
	}
}
