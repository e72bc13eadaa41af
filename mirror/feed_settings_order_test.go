package mirror

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/internal/scaletest"
)

// The standby has policies of its own. Only its operator policies may shorten a mirror, so it gets none.
func TestFeed_shortensNoLimit(t *testing.T) {
	for seed := range scaletest.Pick[uint64](300, 3000) {
		old := catalogtest.Draw(t, seed)
		standby := catalogtest.Empty(t, catalog.Release010)
		policies := catalogtest.DrawPolicies(seed)
		for i := range policies.Set {
			policies.Set[i].Operator = false
		}
		standby.Must(policies)
		follow := func(what string, source *catalogtest.Cluster) {
			file := definitions.Export(source.State)
			for _, q := range file.Queues {
				listed := streamOf(&q, policiesOf(file, "/")["/"])
				mirror, exists := standby.Stream("/", q.Name)
				if !exists {
					mirror = standby.Create(catalog.NewStream{Name: q.Name, Arguments: listed.AsDeclared(), Mirror: true})
				}
				command, _ := settingsFor(standby.State, mirror, &listed.Stream)
				standby.Must(command)
			}
			catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": ", what), source.State, standby.State)
		}
		follow("a feed on 0.10", old)
		standby = standby.Upgraded()
		catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": the standby's upgrade"), old.State, standby.State)
		follow("a feed from 0.10", old)
		follow("a feed between upgraded sites", old.Upgraded())
	}
}
