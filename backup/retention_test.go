package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"testing"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
)

func TestDescriptionOf_kafkaConfigs(t *testing.T) {
	day := catalog.Stream{Arguments: catalog.Arguments{MaxAge: "1D"}}
	governed := day
	governed.Policy = catalog.Rule{Name: "week", MaxAge: "7D"}
	month := map[string]string{"retention.ms": "2592000000", "retention.bytes": "700", "compression.type": "lz4"}
	for name, row := range map[string]struct {
		stream  *catalog.Stream
		configs map[string]string
	}{
		"none":        {&day, nil},
		"longer":      {&day, month},
		"lifted":      {&day, map[string]string{}},
		"a policy":    {&governed, month},
		"a set limit": {day.With(catalog.RetentionChange{MaxAge: new("1D")}), month},
	} {
		kafka, _ := catalog.NewKafkaConfigs(row.configs)
		stream := row.stream.WithKafka(kafka)
		description := DescriptionOf(stream)
		if (description.Version() == archive.Version4) != (row.configs != nil) {
			t.Errorf("%s: the file has version %d", name, description.Version())
		}
		text, _ := json.Marshal(description)
		var b Begin
		if err := json.Unmarshal(text, &b); err != nil {
			t.Fatal(err)
		}
		restored, _, err := b.Stream()
		if err != nil || restored.Kafka != kafka || fmt.Sprint(restored.Setting().Map()) != fmt.Sprint(stream.Setting().Map()) {
			t.Errorf("%s: %s is restored as %+v: %v", name, text, restored, err)
		}
	}
}

func TestBegin_readsTheMarkedLimitsOfRelease010(t *testing.T) {
	const text = `{"arguments": {"max-age": "2592000s"}, "declared": {"max-age": "1D"},
		"kafka_configs": {"retention.ms": "2592000000"}, "set_from_kafka": {"max-age": "2592000s"}}`
	var b Begin
	if err := json.Unmarshal([]byte(text), &b); err != nil {
		t.Fatal(err)
	}
	restored, _, err := b.Stream()
	if r := restored.Retention(); err != nil || r.MaxAge != "2592000s" || !r.AgeFrom.Kafka {
		t.Errorf("the restored stream has %+v: %v", r, err)
	}
}

func TestBegin_refusesBadKafkaConfigs(t *testing.T) {
	for _, members := range []string{
		`"kafka_configs": {"retention.ms": "a week"}`,
		`"kafka_configs": {"max.message.bytes": ""}`,
		fmt.Sprintf(`"kafka_configs": {"a": "%5000s"}`, ""),
		`"kafka_configs": {}, "set": {"max-age": "soon"}, "set_from_kafka": {"max-age": "later"}`,
	} {
		var b Begin
		if err := json.Unmarshal([]byte("{"+members+"}"), &b); err != nil {
			t.Fatal(err)
		}
		if _, _, err := b.Stream(); !errors.Is(err, catalog.ErrBadArgument) {
			t.Errorf("%.80s: %v", members, err)
		}
	}
}

func TestDescriptionOf_compressionInForce(t *testing.T) {
	declared := catalog.Stream{Arguments: catalog.Arguments{Compression: "producer"}}
	lacking, _ := catalog.NewKafkaConfigs(map[string]string{})
	lz4, _ := catalog.NewKafkaConfigs(map[string]string{"compression.type": "lz4"})
	for want, stream := range map[string]*catalog.Stream{
		"producer": &declared,
		"":         declared.WithKafka(lacking),
		"lz4":      declared.WithKafka(lz4),
		"zstd":     {Policy: catalog.Rule{Name: "p", Compression: "zstd"}},
		"gzip":     {DefaultCompression: "gzip"},
	} {
		b := Begin{Description: *DescriptionOf(stream)}
		restored, _, err := b.Stream()
		if got, _ := restored.Compression(); err != nil || got != want || restored.AsDeclared() != stream.AsDeclared() {
			t.Errorf("%q is restored as %q, and declared with %+v: %v", want, got, restored.AsDeclared(), err)
		}
	}
}
