//go:build cases

package upgrades

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Members send their ids to a cluster that is upgraded from 0.5. Old and new nodes agree on the one active
// member of each partition. After the last upgrade the group balances itself, without a reconnect.
func TestUpgrade_groupsHaveOneActiveMember(t *testing.T) {
	t.Parallel()
	c := harness.Release05.StartCluster(t, 3)
	g := rig.NewGroup(t, c, 6)
	g.Join("a", "b", "c", "d", "e", "f")
	g.AwaitSettled()
	for i, n := range c.Nodes {
		overlaps := g.Overlaps()
		g.Leave([]string{"a", "c", "e"}[i])
		g.Join(n.Name)
		g.AwaitSettled()
		if g.Overlaps() > overlaps {
			t.Fatalf("V25: two members had one partition, with %d nodes upgraded", i)
		}
		g.AwaitReplicas()
		if i == 1 {
			n.Kill()
		} else {
			n.Stop()
		}
		harness.Must(t, n.TryUpgrade())
		g.AwaitSettled()
	}
	rig.Eventually(t, "all members have their ids", func() bool {
		return !slices.ContainsFunc(rig.GetJSON[[]admin.Group](t, c.Nodes[0], "/api/v1/groups"), func(group admin.Group) bool {
			return slices.ContainsFunc(group.Members, func(m admin.GroupMember) bool { return m.MemberID == "" })
		})
	})
	g.AwaitBalanced()
}
