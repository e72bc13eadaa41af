package definitions

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

// topicFile defines the stream s, which is declared with one day. members are added to its entry.
func topicFile(members, policyAge string) []byte {
	policies := ""
	if pattern, age, ok := strings.Cut(policyAge, "="); ok {
		policies = fmt.Sprintf(`{"name": "p", "pattern": %q, "definition": {"max-age": %q}}`, pattern, age)
	}
	return fmt.Appendf(nil, `{"queues": [{"name": "s", "type": "stream", "arguments": {"x-max-age": "1D"} %s}], "policies": [%s]}`, members, policies)
}

func configsOfDays(days int) string {
	return fmt.Sprintf(`, "millrace_kafka_configs": {"retention.ms": "%d"}`, days*86_400_000)
}

func ageOf(view *catalog.State) string {
	s, ok := view.Stream("/", "s")
	if !ok {
		return "no stream"
	}
	r := s.Retention()
	seconds, _ := catalog.ParseAge(r.MaxAge)
	return fmt.Sprintf("%dD %s", seconds/86_400, r.AgeFrom)
}

func TestExport_kafkaConfigs(t *testing.T) {
	for configs, want := range map[string]string{
		`{"retention.ms": 2592000000, "compression.type": "lz4"}`: `"stream"},"millrace_kafka_configs":{"compression.type":"lz4","retention.ms":"2592000000"}}`,
		`{}`:                           `"stream"},"millrace_kafka_configs":{}}`,
		`{"retention.ms": "86400000"}`: `"stream"},"millrace_kafka_configs":{"retention.ms":"86400000"}}`,
		`null`:                         `"x-queue-type":"stream"}}`,
	} {
		first, _ := plan(t, topicFile(`, "millrace_kafka_configs": `+configs, ""), newCluster("0.10.0"), asGuest)
		exported := encode(Export(first.state))
		if !strings.Contains(string(exported), want) {
			t.Errorf("%s is exported as %s", configs, exported)
		}
		if again, report := plan(t, exported, first.state, asGuest); len(again.steps) > 0 || strings.Contains(report, "skipped") {
			t.Errorf("%s: the import of the own export changes something:\n%s", configs, report)
		}
		if copied, _ := plan(t, exported, newCluster("0.10.0"), asGuest); string(encode(Export(copied.state))) != string(exported) || ageOf(copied.state) != ageOf(first.state) {
			t.Errorf("%s: the copy has %s", configs, ageOf(copied.state))
		}
	}
}

func TestPlan_kafkaConfigs(t *testing.T) {
	const byConfigs, set, byPolicy = " by its Kafka configs", " set on the stream", ` by policy "p"`
	month := topicFile(configsOfDays(30), "")
	setTo := func(age string) string { return fmt.Sprintf(`, "millrace_retention": {"max-age": %q}`, age) }
	cleanup := func(policy, policyAge string) []byte {
		return topicFile(fmt.Sprintf(`, "millrace_kafka_configs": {"cleanup.policy": %q}`, policy), policyAge)
	}
	table := cleanup("compact", "")
	for name, row := range map[string]struct {
		release      string
		before, file []byte
		shorten      bool
		want, says   string
	}{
		"a longer limit":          {"0.10.0", month, topicFile(configsOfDays(60), ""), false, "60D" + byConfigs, "updated Kafka setting"},
		"a shorter limit":         {"0.10.0", month, topicFile(configsOfDays(7), ""), false, "30D" + byConfigs, "skipped Kafka setting"},
		"an accepted shorter one": {"0.10.0", month, topicFile(configsOfDays(7), ""), true, "7D" + byConfigs, "messages beyond that are deleted"},
		"a file without configs":  {"0.10.0", month, topicFile("", ""), true, "30D" + byConfigs, "unchanged stream"},
		"a shorter policy":        {"0.10.0", month, topicFile("", "s=7D"), false, "30D" + byConfigs, "skipped policy"},
		"a shorter set limit":     {"0.10.0", month, topicFile(setTo("7D"), ""), false, "30D" + byConfigs, "skipped retention setting"},
		"a new policy overrides":  {"0.10.0", month, topicFile(configsOfDays(2), "s=60D"), true, "60D" + byPolicy, "updated Kafka setting"},
		"a policy lets go":        {"0.10.0", topicFile("", "s=30D"), topicFile(configsOfDays(30), "other=30D"), true, "30D" + byConfigs, "updated policy"},
		"a limit is taken back":   {"0.10.0", topicFile(setTo("30D"), ""), topicFile(configsOfDays(30)+setTo("default"), ""), true, "30D" + byConfigs, "updated retention setting"},
		"a set limit stays":       {"0.10.0", topicFile(setTo("7D"), ""), month, false, "7D" + set, "the file asks for 2592000s"},

		"a new compact stream":       {"0.10.0", nil, cleanup("compact", "s=7D"), false, "0D" + byConfigs, "keeps all records"},
		"it becomes compact":         {"0.10.0", month, cleanup("compact", "s=7D"), true, "0D" + byConfigs, "keeps all records"},
		"compact before a policy":    {"0.10.0", topicFile(configsOfDays(30), "s=30D"), cleanup("compact", "s=7D"), true, "0D" + byConfigs, "updated policy"},
		"compact, without configs":   {"0.10.0", table, topicFile("", "s=7D"), true, "0D" + byConfigs, "unchanged stream"},
		"it would end being compact": {"0.10.0", table, cleanup("delete", "s=7D"), false, "0D" + byConfigs, "changes from compact to delete"},
		"it would allow deletions":   {"0.10.0", table, cleanup("compact,delete", ""), false, "0D" + byConfigs, "skipped Kafka setting"},
		"it ends being compact":      {"0.10.0", table, cleanup("delete", "s=7D"), true, "7D" + byPolicy, "changes from compact to delete"},
		"compact with a set limit":   {"0.10.0", table, topicFile(setTo("7D"), ""), false, "0D" + byConfigs, "skipped retention setting"},

		"an empty cleanup.policy": {"0.11.0", month, cleanup("", ""), false, "0D" + byConfigs, "updated Kafka setting"},

		"an unknown config":                {"0.10.0", nil, topicFile(`, "millrace_kafka_configs": {"retention.msec": "1"}`, ""), false, "no stream", "retention.msec"},
		"a refused config":                 {"0.10.0", month, topicFile(`, "millrace_kafka_configs": {"remote.storage.enable": "true"}`, ""), true, "30D" + byConfigs, "remote.storage.enable"},
		"LogAppendTime before the upgrade": {"0.10.0", month, topicFile(`, "millrace_kafka_configs": {"message.timestamp.type": "LogAppendTime"}`, ""), true, "30D" + byConfigs, "message.timestamp.type"},
		"a bad number":                     {"0.10.0", nil, topicFile(`, "millrace_kafka_configs": {"retention.ms": "7d"}`, ""), false, "no stream", "retention.ms"},
		"a null":                           {"0.10.0", nil, topicFile(`, "millrace_kafka_configs": {"retention.ms": null}`, ""), false, "no stream", "retention.ms"},
		"a list":                           {"0.10.0", nil, topicFile(`, "millrace_kafka_configs": {"cleanup.policy": ["delete"]}`, ""), false, "no stream", "cleanup.policy"},
	} {
		view := newCluster(row.release)
		if row.before != nil {
			first, _ := plan(t, row.before, view, asGuest)
			view = first.state
		}
		options := asGuest
		options.ShortenRetention = row.shorten
		p, report := plan(t, row.file, view, options)
		if got := ageOf(p.state); got != row.want || !strings.Contains(report, row.says) {
			t.Errorf("%s: the stream has %s, and the report is:\n%s", name, got, report)
		}
		before, existed := view.Stream("/", "s")
		if !existed {
			continue
		}
		after, _ := p.state.Stream("/", "s")
		for _, step := range p.steps {
			view, _, _ = view.Do(catalog.Command{Body: step.command})
			now, _ := view.Stream("/", "s")
			if r := now.Retention(); r.LoweredLimits(before.Retention()) != "" && r.LoweredLimits(after.Retention()) != "" {
				t.Errorf("%s: the stream has %s for a moment", name, ageOf(view))
			}
		}
	}
}

// Only a file of release 0.11 starts a cleaner, and in an existing stream only with the importer's consent.
func TestPlan_cleaned(t *testing.T) {
	const configs = `, "millrace_kafka_configs": {"cleanup.policy": "compact"}`
	plain := topicFile("", "")
	old := topicFile(configs, "")
	cleaned := topicFile(configs+`, "millrace_cleaned": true`, "")
	for name, row := range map[string]struct {
		release       string
		before, file  []byte
		shorten, want bool
		says          string
	}{
		"an export of 0.10":     {"0.11.0", nil, old, true, false, "keeps all records"},
		"an export of 0.11":     {"0.11.0", nil, cleaned, false, true, "created stream"},
		"beside release 0.10":   {"0.10.0", nil, cleaned, true, false, "keeps all records"},
		"an existing table":     {"0.11.0", old, cleaned, false, false, "skipped compaction"},
		"an existing stream":    {"0.11.0", plain, cleaned, false, false, "skipped compaction"},
		"with consent":          {"0.11.0", plain, cleaned, true, true, "updated compaction"},
		"an older export later": {"0.11.0", cleaned, old, true, true, "unchanged stream"},
	} {
		view := newCluster(row.release)
		if row.before != nil {
			first, _ := plan(t, row.before, view, asGuest)
			view = first.state
		}
		options := asGuest
		options.ShortenRetention = row.shorten
		p, report := plan(t, row.file, view, options)
		if s, _ := p.state.Stream("/", "s"); s.Cleaned() != row.want || QueueOf(s).Cleaned != row.want || !strings.Contains(report, row.says) {
			t.Errorf("%s: the stream is cleaned: %v, and the report is:\n%s", name, s.Cleaned(), report)
		}
	}
}

func TestParse_kafkaConfigsMustBeObjects(t *testing.T) {
	for _, key := range []string{"millrace_kafka_configs", "millrace_retention_from_kafka"} {
		if _, err := Parse(topicFile(",\n\""+key+`": "retention.ms=1"`, "")); err == nil || !strings.HasPrefix(err.Error(), "line 2: ") {
			t.Errorf("%s: %v", key, err)
		}
	}
}

func TestShortfalls_kafkaConfigs(t *testing.T) {
	unlimited := func(members string) []byte {
		return fmt.Appendf(nil, `{"queues": [{"name": "s", "type": "stream" %s}]}`, members)
	}
	for name, row := range map[string]struct {
		cluster, file []byte
		short         bool
	}{
		"the same configs":          {unlimited(configsOfDays(7)), unlimited(configsOfDays(7)), false},
		"the file asks for more":    {unlimited(configsOfDays(7)), unlimited(configsOfDays(30)), true},
		"the file lifts the limit":  {unlimited(configsOfDays(7)), unlimited(`, "millrace_kafka_configs": {}`), true},
		"the file names no limit":   {unlimited(configsOfDays(7)), unlimited(""), false},
		"the file lacks the stream": {unlimited(configsOfDays(7)), []byte(`{"queues": []}`), false},
		"the file declares more":    {topicFile(`, "millrace_kafka_configs": {"retention.ms": "1000"}`, ""), topicFile("", ""), true},
	} {
		p, _ := plan(t, row.cluster, newCluster("0.10.0"), asGuest)
		f, err := Parse(row.file)
		if err != nil {
			t.Fatal(err)
		}
		if list := f.WantedRetention().Shortfalls(p.state); len(list) > 0 != row.short {
			t.Errorf("%s: %q", name, list)
		}
	}
}

// An argument that release 0.9 has kept without effect must not gain one in a copy.
func TestExport_compression(t *testing.T) {
	const file = `{"queues": [{"name": "s", "type": "stream", "arguments": {"x-compression.type": "producer"}%s}]}`
	packs := func(view *catalog.State) bool {
		s, _ := view.Stream("/", "s")
		return s.PacksBatches()
	}
	for mark, want := range map[string]bool{`, "millrace_compression_counts": false`: false, "": true} {
		first, _ := plan(t, fmt.Appendf(nil, file, mark), newCluster("0.10.0"), asGuest)
		exported := Export(first.state)
		copied, _ := plan(t, encode(exported), newCluster("0.10.0"), asGuest)
		saved, err := exported.Queues[0].Stream(nil)
		if err != nil || packs(first.state) != want || packs(copied.state) != want || saved.PacksBatches() != want {
			t.Errorf("with %q, the stream packs: %v, and its copy: %v (%v)", mark, packs(first.state), packs(copied.state), err)
		}
		if text := string(encode(Export(copied.state))); text != string(encode(exported)) || !strings.Contains(text, `"x-compression.type":"producer"`) {
			t.Errorf("with %q, the copy is exported as %s", mark, text)
		}
	}
}

func TestImport_copiedCompression(t *testing.T) {
	for value, want := range map[string]bool{"producer": true, "brotli": false} {
		file := `{"queues": [{"name": "s", "type": "stream", "millrace_copied_compression": "` + value + `"}]}`
		first, _ := plan(t, []byte(file), newCluster("0.10.0"), asGuest)
		copied, _ := plan(t, encode(Export(first.state)), newCluster("0.10.0"), asGuest)
		if s, exists := copied.state.Stream("/", "s"); exists != want || exists && !s.PacksBatches() {
			t.Errorf("%s: the stream is %+v", value, s)
		}
	}
}

// An import sets an equal policy again only if its key has an effect in the file and none here.
func TestImport_policyFromBeforeTheUpgrade(t *testing.T) {
	const file = `{"policies": [{"name": "p", "pattern": "", "apply-to": "queues", "definition": {"compression.type": "producer"}}]}`
	for release, want := range map[string]string{"0.9.0": "", "0.10.0": "producer"} {
		source, _ := plan(t, []byte(file), newCluster(release), asGuest)
		exported := encode(Export(source.state))
		first, _ := plan(t, exported, newCluster("0.9.0"), asGuest)
		view := first.state
		for n := range first.state.Nodes() {
			view, _, _ = view.Do(catalog.Command{Body: &catalog.PutNode{ID: n.ID, Disk: n.Disk, Version: "0.10.0"}})
		}
		view, _, _ = view.Do(catalog.Command{Body: &catalog.RaiseVersion{To: catalog.Release010}})
		second, _ := plan(t, exported, view, asGuest)
		if got := second.state.PoliciesOf("/")[0].Compression(); got != want {
			t.Errorf("exported by %s, the policy gives %q", release, got)
		}
		if third, _ := plan(t, exported, second.state, asGuest); third.state.Version() != second.state.Version() {
			t.Errorf("exported by %s, the policy is set at each import", release)
		}
	}
}
