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
	onlyLimits := day.With(month.KafkaLimits()) // what release 0.9 kept of it
	lifted := configured(map[string]string{})
	governed := *day
	governed.Policy = catalog.Rule{Name: "week", MaxAge: "7D"}
	year := catalog.RetentionChange{MaxAge: new("1Y")}
	for name, row := range map[string]struct {
		mirror, source *catalog.Stream
		kafka          catalog.KafkaConfigs
		want           string
	}{
		"a new mirror":                {day, month, month.Kafka, `"2592000s" by its Kafka configs`},
		"a later change":              {month, lifted, lifted.Kafka, `"" by its Kafka configs`},
		"a set limit":                 {day, month.With(year), month.Kafka, `"1Y" set on the stream`},
		"a policy of the standby":     {&governed, month, month.Kafka, `"2592000s" set on the stream`},
		"after the upgrade":           {onlyLimits, month, month.Kafka, `"2592000s" by its Kafka configs`},
		"a fail-back from 0.9":        {month, onlyLimits, month.Kafka, `"2592000s" by its Kafka configs`},
		"with a limit that it set":    {month, day.With(year), month.Kafka, `"1Y" set on the stream`},
		"with one that was set first": {month.With(month.KafkaLimits()), onlyLimits, month.Kafka, `"2592000s" set on the stream`},
		"without a limit":             {month, &catalog.Stream{}, month.Kafka, `"" set on the stream`},
	} {
		view := currentCluster()
		listed := streamOf(new(definitions.QueueOf(row.source)), sourcePolicies{})
		command, after := settingsFor(view, row.mirror, &listed.Stream)
		r := after.Retention()
		if got := fmt.Sprintf("%q %s", r.MaxAge, r.AgeFrom); got != row.want || after.Kafka != row.kafka || listed.err != nil {
			t.Errorf("%s: the mirror gets %s and %v: %v", name, got, after.Kafka.Map(), listed.err)
		}
		if err := view.CheckCommand(catalog.Command{Body: command}); err != nil || (command.Kafka != nil) != (after.Kafka != row.mirror.Kafka) {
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
	configs, _ := catalog.NewKafkaConfigs(map[string]string{"flush.ms": "1"})
	source := &listedStream{Stream: catalog.Stream{Kafka: configs}}
	a := &audit{here: currentCluster()}
	a.limits(&source.Stream, source)
	a.limits(&source.Stream, &listedStream{})
	a.limits(&catalog.Stream{}, source)
	wantFindings(t, "the audit", a.findingList, "note left-out: configs differ")
}

func currentCluster() *catalog.State {
	view := catalog.New()
	for _, body := range []catalog.Body{&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Floor)}, &catalog.RaiseVersion{To: catalog.Floor}} {
		view, _, _ = view.Do(catalog.Command{Body: body})
	}
	return view
}

func TestSettingsFor_defaultOutlastsThePolicy(t *testing.T) {
	view := currentCluster()
	policy := catalog.Rule{Name: "p", Compression: "uncompressed"}
	source := catalog.Stream{Policy: policy}.PackingLike("", *catalog.TopicPacking(catalog.Arguments{}, catalog.KafkaConfigs{}))
	listed := streamOf(new(definitions.QueueOf(source)), sourcePolicies{})
	listed.Policy = policy
	if command, _ := settingsFor(view, &catalog.Stream{Policy: policy}, &listed.Stream); view.CheckCommand(catalog.Command{Body: command}) != nil {
		t.Errorf("a standby with a node of 0.10 refuses %+v", command)
	}
	for _, body := range []catalog.Body{&catalog.PutNode{ID: "n1", Disk: "d", Version: catalog.ReleaseOf(catalog.Version)}, &catalog.RaiseVersion{To: catalog.Version}} {
		view, _, _ = view.Do(catalog.Command{Body: body})
	}
	_, after := settingsFor(view, &catalog.Stream{Policy: policy}, &listed.Stream)
	if after.PacksBatches() || !after.PacksByDefault() {
		t.Errorf("the mirror has %+v", after.Packing())
	}
}

func TestSettingsFor_compression(t *testing.T) {
	const (
		key      = `"policies": [{"name": "p", "pattern": "", "apply-to": "queues", "definition": {"max-length-bytes": 9, "compression.type": %q}%s}], `
		counts   = `, "millrace_compression_counts": true`
		declared = `, "arguments": {"x-compression.type": "producer"}` + counts
	)
	plain := &catalog.Stream{}
	own := &catalog.Stream{Arguments: catalog.Arguments{Compression: "producer"}}
	governed := func(value string) *catalog.Stream {
		return &catalog.Stream{Policy: catalog.Rule{Name: "local", Compression: value}}
	}
	packing := fmt.Sprintf(key, "producer", counts)
	for name, row := range map[string]struct {
		policies, queue string
		mirror          *catalog.Stream
		copied          string
		packs           bool
		findings        []string
	}{
		"a policy of the source":     {packing, "", plain, "producer", true, nil},
		"the same policy here":       {packing, "", governed("producer"), "", true, nil},
		"a policy without effect":    {fmt.Sprintf(key, "producer", ""), "", plain, "", false, nil},
		"a policy that stops it":     {fmt.Sprintf(key, "uncompressed", counts), declared, own, "uncompressed", false, nil},
		"a policy that is gone":      {"", "", plain.PackingLike("producer", catalog.Packing{}), "", false, nil},
		"an argument that was idle":  {"", declared, plain, "producer", true, nil},
		"a source that is a copy":    {"", `, "millrace_copied_compression": "lz4"`, plain, "lz4", true, nil},
		"a fail-back from 0.9":       {"", "", own, "", true, nil},
		"a local policy":             {packing, "", governed("uncompressed"), "producer", false, []string{`refuses left-out: policy "local"`}},
		"one without the size limit": {"", declared, governed("uncompressed"), "producer", false, []string{"note left-out: more space"}},
	} {
		o, err := choose(catalogOf(t, row.policies+`"queues": [{"name": "s", "type": "stream"`+row.queue+`}]`), &catalog.Feed{}, nil)
		if err != nil {
			t.Fatal(err)
		}
		view := currentCluster()
		command, after := settingsFor(view, row.mirror, &o.streams[0].Stream)
		if err := view.CheckCommand(catalog.Command{Body: command}); err != nil || after.DefaultCompression != row.copied || after.PacksBatches() != row.packs {
			t.Errorf("%s: the mirror gets %q, and packs: %v (%v)", name, after.DefaultCompression, after.PacksBatches(), err)
		}
		a := &audit{here: view}
		a.limits(after, &o.streams[0])
		wantFindings(t, name, a.findingList, row.findings...)
	}
}
