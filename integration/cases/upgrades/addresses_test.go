//go:build cases

package upgrades

import (
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// The join lists spell the addresses differently than the nodes do. After a restart, nodes of 0.7 may then refuse
// all clients. A rolling upgrade ends with every node serving.
func TestUpgrade_twoSpellings(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	for _, release := range []*harness.Release{harness.Release06, harness.Release07} {
		t.Run(release.Name, func(t *testing.T) {
			c := release.StartCluster(t, 3)
			rig.WantEachServes(t, c.Nodes, "before")
			c.JoinByIP()
			for _, n := range c.Nodes {
				n.Stop()
			}
			c.Restart(c.Nodes...)
			for _, n := range c.Nodes {
				n.Stop()
				harness.Must(t, n.TryUpgrade())
			}
			rig.WantEachServes(t, c.Nodes, "after")
		})
	}
}
