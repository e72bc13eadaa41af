package definitions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/internal/scaletest"
)

func TestImport_shortensNoLimit(t *testing.T) {
	for seed := range scaletest.Pick[uint64](150, 1500) {
		old := catalogtest.Draw(t, seed)
		upgraded := old.Upgraded()
		for _, source := range []*catalogtest.Cluster{old, upgraded} {
			file := encode(Export(source.State))
			what := fmt.Sprint("seed ", seed, ": the export of version ", source.Agreed())
			for name, target := range map[string]*catalogtest.Cluster{"a new cluster": catalogtest.Empty(t, catalog.Version), "its upgraded cluster": upgraded} {
				// A file that may shorten limits must not do so either.
				p, report := plan(t, file, target.State, Options{ShortenRetention: seed%2 == 0})
				if strings.Contains(report, "skipped") {
					t.Fatalf("%s in %s:\n%s", what, name, report)
				}
				catalogtest.WantAllKept(t, what+" in "+name, upgraded.State, p.state)
				catalogtest.WantAllKept(t, what+" in "+name+" keeps more than the upgrade, which", p.state, upgraded.State)
				if again, report := plan(t, file, p.state, Options{}); len(again.steps) > 0 {
					t.Fatalf("%s changes %s a second time:\n%s", what, name, report)
				}
			}

			// The topics of another cluster have the same names, and other settings.
			other := catalogtest.Draw(t, seed+1).Upgraded()
			f, _ := Parse(file)
			catalogtest.WantAllKept(t, what+" in another cluster", other.State, NewPlan(f, other.State, Options{}).state)
			catalogtest.WantAllKept(t, what+" at another cluster's start", other.State, NewPlan(f.KeepingKafkaConfigs(other.State), other.State, Options{AtStart: true}).state)
		}
	}
}

func TestPlan_orderOfLimits(t *testing.T) {
	const first = `, "millrace_configs_first": true`
	for name, row := range map[string]struct {
		before, file []byte
		atStart      bool
		want         string
	}{
		"a policy hides the configs of 0.10":      {nil, topicFile(configsOfDays(2), "s=30D"), false, "30D set on the stream"},
		"longer configs of 0.10 return":           {nil, topicFile(configsOfDays(60), "s=30D"), false, "60D by its Kafka configs"},
		"configs beat a policy":                   {nil, topicFile(configsOfDays(2)+first, "s=30D"), false, "2D by its Kafka configs"},
		"configs shield from the file's policy":   {topicFile("", "s=30D"), topicFile(configsOfDays(60)+first, "s=2D"), false, "60D by its Kafka configs"},
		"a start keeps a config above the policy": {topicFile(configsOfDays(60)+first, "s=30D"), topicFile(`, "millrace_kafka_configs": {}`, "s=30D"), true, "60D by its Kafka configs"},
	} {
		view := newCluster("0.11.0")
		if row.before != nil {
			p, _ := plan(t, row.before, view, asGuest)
			view = p.state
		}
		f, _ := Parse(row.file)
		if row.atStart {
			f = f.KeepingKafkaConfigs(view)
		}
		if p := NewPlan(f, view, Options{AtStart: row.atStart}); ageOf(p.state) != row.want || p.Report.With(Skipped) != nil {
			t.Errorf("%s: the stream has %s: %v", name, ageOf(p.state), p.Report.Entries)
		}
	}
}
