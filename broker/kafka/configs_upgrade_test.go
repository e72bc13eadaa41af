package kafka

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/internal/scaletest"
)

func setting(configs map[string]string, replaceAll bool) configEdits {
	e := configEdits{replaceAll: replaceAll}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		e.edits = append(e.edits, configEdit{name: name, op: kmsg.IncrementalAlterConfigOpSet, value: new(configs[name])})
	}
	return e
}

// alter returns the catalog after a request, and whether the request was accepted.
func alter(c catalogtest.Cluster, topic string, edits configEdits) (_ *catalogtest.Cluster, accepted bool) {
	changes, err := planConfigs(c.State, c.Partitions(topic), edits)
	if changes != nil {
		c.Must(&catalog.SetKafkaConfigs{VHost: "/", Topic: topic, Changes: changes, ConfigsFirst: c.ConfigsFirst()})
	}
	return &c, err == nil
}

// readBack returns what a tool sends that reads the configs and changes one. With all, it sends back the limits whatever their source.
func readBack(streams []*catalog.Stream, all bool) map[string]string {
	configs := map[string]string{"flush.ms": "1"}
	for _, c := range stateOf(streams, 1).list() {
		isLimit := c.Name == "retention.ms" || c.Name == "retention.bytes"
		if c.Source == kmsg.ConfigSourceDynamicTopicConfig || all && isLimit {
			configs[c.Name] = *c.Value
		}
	}
	return configs
}

func TestTools_shortenNoLimit(t *testing.T) {
	accepted := map[string]int{}
	for seed := range scaletest.Pick[uint64](300, 3000) {
		old := catalogtest.Draw(t, seed)
		upgraded := old.Upgraded()
		for _, topic := range catalogtest.Topics {
			// The file is what the tool has written, or what it has found in a stream of another port.
			file := old.Partitions(topic)[0].TopicConfigs()
			isFileOfAll := maps.Equal(file, old.Partitions(topic)[1].TopicConfigs())
			for _, replaceAll := range []bool{false, true} {
				if after, ok := alter(*upgraded, topic, setting(file, replaceAll)); ok && isFileOfAll {
					accepted["a repeated file"]++
					catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": the file ", file), old.State, after.State)
				}
			}
			for _, c := range []*catalogtest.Cluster{old, upgraded} {
				for name, edits := range map[string]configEdits{
					"another config":          setting(map[string]string{"flush.ms": "1"}, false),
					"the topic's configs":     setting(readBack(c.Partitions(topic), false), true),
					"all shown values":        setting(readBack(c.Partitions(topic), true), true),
					"all shown values, added": setting(readBack(c.Partitions(topic), true), false),
				} {
					after, ok := alter(*c, topic, edits)
					if !ok && name == "another config" {
						t.Fatalf("seed %d: a change of another config of %s is refused", seed, topic)
					}
					if ok {
						accepted[name]++
					}
					catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": sending ", name), c.State, after.State)
					catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": sending ", name, " before the upgrade"), c.State, after.Upgraded().State)
				}
			}
		}
	}
	if len(accepted) != 5 {
		t.Errorf("some requests are never accepted: %v", accepted)
	}
}

// A stream of another port shows its declared limit as a config. A request that names it must make it one, or a policy would replace it.
func TestPlanConfigs_namingADeclaredLimitMakesItAConfig(t *testing.T) {
	c := catalogtest.Empty(t, catalog.Version)
	c.Create(catalog.NewStream{Name: "s", Arguments: catalog.Arguments{MaxAge: "30D"}})
	c, _ = alter(*c, "s", setting(map[string]string{"retention.ms": "2592000000"}, false))
	if r := c.Partitions("s")[0].Retention(); !r.AgeFrom.Kafka {
		t.Errorf("the stream has %+v", r)
	}
}
