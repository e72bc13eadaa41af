package backup

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/internal/scaletest"
)

// A restore brings the policies first, so the target has those of the source.
func TestRestore_shortensNoLimit(t *testing.T) {
	for seed := range scaletest.Pick[uint64](300, 3000) {
		old := catalogtest.Draw(t, seed)
		for _, source := range []*catalogtest.Cluster{old, old.Upgraded()} {
			for _, version := range []int{catalog.Release010, catalog.Version} {
				target := catalogtest.Empty(t, version)
				policies := &catalog.ChangePolicies{VHost: "/"}
				for _, p := range source.PoliciesOf("/") {
					policies.Set = append(policies.Set, *p)
				}
				target.Must(policies)
				for original := range source.Streams() {
					restoreInto(t, target, original)
				}
				what := fmt.Sprint("seed ", seed, ": a restore from version ", source.Agreed(), " into ", version)
				catalogtest.WantAllKept(t, what+", once that is upgraded,", source.State, target.Upgraded().State)
				if version == catalog.Version {
					catalogtest.WantAllKept(t, what+" keeps more than the upgrade, which", target.State, source.Upgraded().State)
				}
			}
		}
	}
}

func restoreInto(t *testing.T, target *catalogtest.Cluster, original *catalog.Stream) {
	text, _ := json.Marshal(DescriptionOf(original))
	var b Begin
	if err := json.Unmarshal(text, &b); err != nil {
		t.Fatal(err)
	}
	saved, _, err := b.Stream()
	if err != nil {
		t.Fatal(err)
	}
	s := target.Create(catalog.NewStream{Name: saved.Name, Arguments: saved.AsDeclared(), Kafka: saved.Kafka})
	target.Must(&catalog.SetRetention{VHost: "/", Name: s.Name, Incarnation: s.Incarnation, Change: exactSetting(settingsFor(s, saved))})
}
