package definitions

import (
	"bytes"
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
	declared := func(age string) string { return fmt.Sprintf(`, "arguments": {"x-max-age": %q}`, age) }
	const hour, day, packs = `"retention.ms": "3600000"`, `"retention.ms": "86400000"`, `, "compression.type": "producer"`
	for name, row := range map[string]struct {
		before, file string
		want         string // of the existing partition and the added one
	}{
		"a tool's config stays":     {configs(day + packs), configs(day), "86400s map[compression.type:producer retention.ms:86400000]"},
		"a tool's longer limit":     {configs(day), configs(hour), "86400s map[retention.ms:86400000]"},
		"a tool has lifted it":      {configs(""), configs(hour), " map[]"},
		"the file omits the limit":  {configs(day + packs), configs(""), " map[compression.type:producer]"},
		"the file makes a table":    {configs(hour), configs(`"cleanup.policy": "compact"`), " map[cleanup.policy:compact]"},
		"the file deletes no more":  {configs(hour + `, "cleanup.policy": "compact,delete"`), configs(hour + `, "cleanup.policy": "compact"`), " map[cleanup.policy:compact retention.ms:3600000]"},
		"the topic's first configs": {"", configs(`"cleanup.policy": "compact"`), " map[cleanup.policy:compact]"},
		"a file of release 0.9":     {declared("1h") + configs(day), declared("1h"), "86400s map[retention.ms:86400000]"},
		"a file without Kafka":      {declared("1h"), declared("1h"), "1h map[]"},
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

func TestKeepingKafkaConfigs_ofAnAddedStream(t *testing.T) {
	const short = `, "millrace_kafka_configs": {"retention.ms": "2000"}`
	named := func(file []byte) []byte { return bytes.ReplaceAll(file, []byte(`"t-1"`), []byte(`"t-audit"`)) }
	for name, row := range map[string]struct {
		before, file []byte
		stream, want string
	}{
		"the topic has no configs, and keeps more": {fileOfTopic(1, ""), fileOfTopic(2, short), "t-1", ""},
		"it is no numbered partition":              {fileOfTopic(1, `, "millrace_kafka_configs": {}`), named(fileOfTopic(2, short)), "t-audit", "2s"},
	} {
		first, _ := plan(t, row.before, newCluster("0.10.0"), asGuest)
		f, err := Parse(row.file)
		if err != nil {
			t.Fatal(err)
		}
		s, _ := NewPlan(f.KeepingKafkaConfigs(first.state), first.state, Options{AtStart: true}).state.Stream("/", row.stream)
		if got := s.Retention().MaxAge; got != row.want {
			t.Errorf("%s: the stream has the max-age %q, want %q", name, got, row.want)
		}
	}
}

func TestKeepingKafkaConfigs_shortensNoPartition(t *testing.T) {
	const hour, day = `, "millrace_kafka_configs": {"retention.ms": "3600000"`, `, "millrace_kafka_configs": {"retention.ms": "86400000"`
	withPolicy := func(file []byte) []byte {
		return append([]byte(`{"policies": [{"name": "p", "pattern": "^t-", "definition": {"max-age": "1D"}}], `), file[1:]...)
	}
	for name, row := range map[string]struct{ before, file []byte }{
		"the file's cleanup would end a policy": {
			withPolicy(fileOfTopic(1, hour+"}")), withPolicy(fileOfTopic(2, hour+`, "cleanup.policy": "compact,delete"}`)),
		},
		"the entry has an argument that is dropped": {
			fileOfTopic(1, day+"}"), fileOfTopic(2, hour+fmt.Sprintf(`}, "arguments": {"x-note": %q}`, strings.Repeat("x", 1<<16))),
		},
	} {
		first, _ := plan(t, row.before, newCluster("0.10.0"), asGuest)
		f, err := Parse(row.file)
		if err != nil {
			t.Fatal(err)
		}
		after := NewPlan(f.KeepingKafkaConfigs(first.state), first.state, Options{AtStart: true}).state
		for _, partition := range []string{"t-0", "t-1"} {
			s, _ := after.Stream("/", partition)
			if seconds, _ := s.InForce().MaxAgeSeconds(); seconds != 86_400 {
				t.Errorf("%s: %s keeps %d s", name, partition, seconds)
			}
		}
	}
}

// A file is often older than its topic's last growth.
func TestPlan_configsReachAddedPartitions(t *testing.T) {
	configs := func(millis string) string { return `, "millrace_kafka_configs": {"retention.ms": "` + millis + `"}` }
	mixed := bytes.Replace(fileOfTopic(2, configs("9000")), []byte("9000"), []byte("8000"), 1)
	for name, row := range map[string]struct {
		file []byte
		want string // of the added partition
	}{
		"a longer limit":               {fileOfTopic(2, configs("9000")), "9s"},
		"a shorter one is not allowed": {fileOfTopic(2, configs("1000")), "5s"},
		"a file without configs":       {fileOfTopic(2, ""), "5s"},
		"the partitions differ":        {mixed, "5s"},
	} {
		grown, _ := plan(t, fileOfTopic(3, configs("5000")), newCluster("0.10.0"), asGuest)
		after, _ := plan(t, row.file, grown.state, asGuest)
		if s, _ := after.state.Stream("/", "t-2"); s.Retention().MaxAge != row.want {
			t.Errorf("%s: the added partition has the max-age %q, want %q", name, s.Retention().MaxAge, row.want)
		}
	}
}
