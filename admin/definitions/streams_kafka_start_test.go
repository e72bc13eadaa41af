package definitions

import (
	"fmt"
	"strings"
	"testing"
)

// fileOfTopic defines the topic t. members are added to each partition's entry.
func fileOfTopic(partitions int, members string) []byte {
	var queues, bindings []string
	for i := range partitions {
		queues = append(queues, fmt.Sprintf(`{"name": "t-%d", "type": "stream" %s}`, i, members))
		bindings = append(bindings, fmt.Sprintf(`{"source": "t", "destination": "t-%d", "destination_type": "queue", "routing_key": "%[1]d"}`, i))
	}
	return fmt.Appendf(nil, `{"queues": [%s], "bindings": [%s], "exchanges": [{"name": "t", "type": "direct"}]}`, strings.Join(queues, ","), strings.Join(bindings, ","))
}

func TestKeepingKafkaConfigs(t *testing.T) {
	configs := func(list string) string { return `, "millrace_kafka_configs": {` + list + `}` }
	const hour, day, packs = `"retention.ms": "3600000"`, `"retention.ms": "86400000"`, `, "compression.type": "producer"`
	for name, row := range map[string]struct {
		before, file string
		want         string // of the existing partition and the added one
	}{
		"a tool's config stays":     {configs(day + packs), configs(day), "86400s map[compression.type:producer retention.ms:86400000]"},
		"a tool's longer limit":     {configs(day), configs(hour), "86400s map[retention.ms:86400000]"},
		"a tool has lifted it":      {configs(""), configs(hour), " map[]"},
		"a tool has set one":        {configs(day), configs(""), "86400s map[retention.ms:86400000]"},
		"a tool has made a table":   {configs(`"cleanup.policy": "compact"`), configs(hour), " map[cleanup.policy:compact]"},
		"the file's longer limit":   {configs(hour + packs), configs(day), "86400s map[compression.type:producer retention.ms:86400000]"},
		"the file lifts it":         {configs(hour), configs(`"retention.ms": "-1"`), " map[retention.ms:-1]"},
		"the file's larger size":    {configs(`"retention.bytes": "5000"`), configs(`"retention.bytes": "9000"`), " map[retention.bytes:9000]"},
		"the file sets a limit too": {configs(hour + packs), configs(hour) + `, "millrace_retention": {"max-age": "2D"}`, "2D map[compression.type:producer retention.ms:3600000]"},
	} {
		first, _ := plan(t, fileOfTopic(1, row.before), newCluster("0.10.0"), asGuest)
		f, err := Parse(fileOfTopic(2, row.file))
		if err != nil {
			t.Fatal(err)
		}
		after := NewPlan(f.KeepingKafkaConfigs(first.state), first.state, Options{AtStart: true}).state
		for _, partition := range []string{"t-0", "t-1"} {
			s, exists := after.Stream("/", partition)
			if !exists {
				t.Fatalf("%s: %s is missing", name, partition)
			}
			if got := fmt.Sprint(s.Retention().MaxAge, " ", s.Kafka.Map()); got != row.want {
				t.Errorf("%s: %s has %q, want %q", name, partition, got, row.want)
			}
		}
	}
}

func TestKeepingKafkaConfigs_givesAStreamItsFirst(t *testing.T) {
	first, _ := plan(t, topicFile("", ""), newCluster("0.10.0"), asGuest)
	f, err := Parse(topicFile(`, "millrace_kafka_configs": {"cleanup.policy": "compact"}`, ""))
	if err != nil {
		t.Fatal(err)
	}
	if s, _ := NewPlan(f.KeepingKafkaConfigs(first.state), first.state, Options{AtStart: true}).state.Stream("/", "s"); !s.IsCompact() {
		t.Errorf("the stream has %v", s.Kafka.Map())
	}
}
