package mirror

import (
	"fmt"
	"testing"

	"github.com/millrace/millrace/admin/definitions"
	"github.com/millrace/millrace/cluster/catalog"
)

func TestSettingsFor_kafkaConfigs(t *testing.T) {
	day := &catalog.Stream{Name: "s", Arguments: catalog.Arguments{MaxAge: "1D"}}
	configured := func(configs map[string]string) *catalog.Stream {
		k, _ := catalog.NewKafkaConfigs(configs)
		return day.WithKafka(k)
	}
	month := configured(map[string]string{"retention.ms": "2592000000"})
	lifted := configured(map[string]string{})
	governed := *day
	governed.Policy = catalog.Rule{Name: "week", MaxAge: "7D"}
	year := catalog.RetentionChange{MaxAge: new("1Y")}
	for name, row := range map[string]struct {
		release        string
		mirror, source *catalog.Stream
		kafka          catalog.KafkaConfigs
		want           string
	}{
		"a new mirror":                {"0.10.0", day, month, month.Kafka, `"2592000s" by its Kafka configs`},
		"a later change":              {"0.10.0", month, lifted, lifted.Kafka, `"" by its Kafka configs`},
		"a set limit":                 {"0.10.0", day, month.With(year), month.Kafka, `"1Y" set on the stream`},
		"a policy of the standby":     {"0.10.0", &governed, month, month.Kafka, `"2592000s" set on the stream`},
		"an old node":                 {"0.9.0", day, month, day.Kafka, `"2592000s" set on the stream`},
		"an old node, lifted":         {"0.9.0", day, lifted, day.Kafka, `"" set on the stream`},
		"after the upgrade":           {"0.10.0", month.WithoutKafka(), month, month.Kafka, `"2592000s" by its Kafka configs`},
		"a fail-back from 0.9":        {"0.10.0", month, month.WithoutKafka(), month.Kafka, `"2592000s" by its Kafka configs`},
		"with a limit that it set":    {"0.10.0", month, day.With(year), month.Kafka, `"1Y" set on the stream`},
		"with one that was set first": {"0.10.0", month.With(month.KafkaLimits()), month.WithoutKafka(), month.Kafka, `"2592000s" set on the stream`},
		"without a limit":             {"0.10.0", month, &catalog.Stream{}, month.Kafka, `"" set on the stream`},
	} {
		view := clusterOfRelease(row.release)
		listed := streamOf(new(definitions.QueueOf(row.source)), sourcePolicies{})
		command, after := settingsFor(view, row.mirror, &listed.Stream)
		r := after.Retention()
		if got := fmt.Sprintf("%q %s", r.MaxAge, r.AgeFrom); got != row.want || after.Kafka != row.kafka || listed.err != nil {
			t.Errorf("%s: the mirror gets %s and %v: %v", name, got, after.Kafka.Map(), listed.err)
		}
		if err := view.Permits(catalog.Command{Body: command}); err != nil || (command.Kafka != nil) != (after.Kafka != row.mirror.Kafka) {
			t.Errorf("%s: the command is %+v: %v", name, command, err)
		}
		if _, again := settingsFor(view, after, &listed.Stream); again.Arguments != after.Arguments || again.Set != after.Set {
			t.Errorf("%s: the next reading changes the mirror again", name)
		}
	}
}

func TestStreamOf_kafkaConfigsOfAnotherRelease(t *testing.T) {
	for configs, refused := range map[string]bool{`{"new.config": "1"}`: false, `{"retention.ms": "1 week"}`: true} {
		o, err := choose(catalogOf(t, `"queues": [{"name": "s", "type": "stream", "millrace_kafka_configs": `+configs+`}]`), &catalog.Feed{}, nil)
		if err != nil || (o.streams[0].err != nil) != refused {
			t.Errorf("%s: %+v, %v", configs, o, err)
		}
	}
}

func TestAudit_namesKafkaConfigsThatAMirrorLacks(t *testing.T) {
	configs, _ := catalog.NewKafkaConfigs(map[string]string{"compression.type": "lz4"})
	source := &listedStream{Stream: catalog.Stream{Kafka: configs}}
	for release, want := range map[string]string{"0.9.0": "note left-out: need version 0.10.0", "0.10.0": "note left-out: configs differ"} {
		a := &audit{here: clusterOfRelease(release)}
		a.limits(&source.Stream, source)
		a.limits(&source.Stream, &listedStream{})
		a.limits(&catalog.Stream{}, source)
		wantFindings(t, release, a.findingList, want)
	}
}

func clusterOfRelease(release string) *catalog.State {
	view := catalog.New()
	for _, body := range []catalog.Body{&catalog.PutNode{ID: "n1", Disk: "d", Version: release}, &catalog.RaiseVersion{To: catalog.KnownBy(release)}} {
		view, _, _ = view.Do(catalog.Command{Body: body})
	}
	return view
}
