package catalog_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/cluster/catalog/catalogtest"
	"github.com/millrace/millrace/internal/scaletest"
	"github.com/millrace/millrace/segstore/chunk"
)

func TestUpgrade_shortensNoLimit(t *testing.T) {
	var set, lengthened int
	for seed := range scaletest.Pick[uint64](500, 3000) {
		old := catalogtest.Draw(t, seed)
		deleted := old.Partitions("c")[1]
		old.Must(&catalog.DeleteStreams{Streams: []catalog.OldStream{{VHost: "/", Name: deleted.Name, Incarnation: deleted.Incarnation}}, KeepMillis: 1000})
		upgraded := old.Upgraded()
		catalogtest.WantAllKept(t, fmt.Sprint("seed ", seed, ": the upgrade"), old.State, upgraded.State)

		for had := range old.Streams() {
			has, _ := upgraded.Incarnation(had.Incarnation)
			if had.Kafka.Text == "" && has.Retention() != had.Retention() {
				t.Fatalf("seed %d: %s has no configs, but gets %+v instead of %+v", seed, has.Name, has.Retention(), had.Retention())
			}
			if had.Retention().LoweredLimits(has.Retention()) != "" {
				lengthened++
			}
			if has.Set == had.Set {
				continue
			}
			set++
			topic, _, _ := strings.Cut(has.Name, "-")
			if !slices.ContainsFunc(slices.Collect(upgraded.Events()), func(e *catalog.Event) bool { return e.Name == topic }) {
				t.Fatalf("seed %d: the audit log lacks the limit that was set on %s", seed, has.Name)
			}
		}

		record, _ := upgraded.Deleted(deleted.Incarnation)
		upgraded.Must(&catalog.UndeleteStreams{Streams: []catalog.Deletion{record.Deletion()}})
		back, _ := upgraded.Incarnation(deleted.Incarnation)
		catalogtest.WantKept(t, fmt.Sprint("seed ", seed, ": an undelete after the upgrade"), deleted, back)
		if !back.ConfigsFirst {
			t.Fatalf("seed %d: the undeleted stream has the old order", seed)
		}
		if restored, err := catalog.Restore(upgraded.Encode()); err != nil || !bytes.Equal(restored.Encode(), upgraded.Encode()) {
			t.Fatalf("seed %d: the snapshot does not restore: %v", seed, err)
		}
	}
	if set == 0 || lengthened == 0 {
		t.Errorf("the seeds set %d limits and lengthen %d, but must do both", set, lengthened)
	}
}

// A node that has planned a change of configs on the old version has taken them for hidden.
func TestSetKafkaConfigs_overtakenByTheUpgrade(t *testing.T) {
	c := catalogtest.Empty(t, catalog.Release010)
	c.Must(policy("month", "", `{"max-age": "30D"}`))
	s := c.Create(catalog.NewStream{Name: "s"})
	c = c.Upgraded()
	command := &catalog.SetKafkaConfigs{VHost: "/", Changes: []catalog.KafkaConfigsChange{{Streams: []chunk.Incarnation{s.Incarnation}, To: configs("retention.ms", "1000")}}}
	if _, result, _ := c.Do(catalog.Command{Body: command}); !errors.Is(result.Err(), catalog.ErrStaleVersion) {
		t.Errorf("the change gets %v", result.Err())
	}
	command.ConfigsFirst = true
	c.Must(command)
}

func policy(name, pattern, definition string) *catalog.ChangePolicies {
	p := catalog.Policy{PolicyName: catalog.PolicyName{Name: name, Operator: name == "operator"}, Pattern: pattern, ApplyTo: "all", Definition: definition}
	return &catalog.ChangePolicies{VHost: "/", Set: []catalog.Policy{p}, Shorten: true}
}

func configs(pairs ...string) catalog.KafkaConfigs {
	given := map[string]string{}
	for pair := range slices.Chunk(pairs, 2) {
		given[pair[0]] = pair[1]
	}
	k, _ := catalog.NewKafkaConfigs(given)
	return k
}

// The table gives each source in days. The same numbers count as sizes too.
func TestManual_whichLimitWins(t *testing.T) {
	page, err := os.ReadFile("../../docs/retention.md")
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(string(page), "| Declared | Policy | Topic config | `--set` | Operator policy | Limit | Why |\n")
	table, _, _ = strings.Cut(table, "\n\n")
	rows := strings.Split(table, "\n")[1:]
	if len(rows) < 5 || len(rows) > 10 {
		t.Fatalf("the table has %d rows", len(rows))
	}
	for _, row := range rows {
		cells := strings.Split(strings.NewReplacer(" ", "", "*", "").Replace(row), "|")[1:]
		days := func(column int) (n int64, given bool) {
			fmt.Sscan(strings.TrimSuffix(cells[column], "d"), &n) // "none" and −1 leave 0
			return n, cells[column] != ""
		}
		limits := func(n int64) map[string]string {
			if n == 0 {
				return map[string]string{"max-age": "", "max-length-bytes": ""}
			}
			return map[string]string{"max-age": fmt.Sprint(n, "D"), "max-length-bytes": fmt.Sprint(n)}
		}
		c := catalogtest.Empty(t, catalog.Version)
		create := catalog.NewStream{Name: "s"}
		if n, given := days(0); given {
			create.Arguments, _ = catalog.ParseArguments(limits(n))
		}
		if n, given := days(2); n > 0 {
			create.Kafka = configs("retention.ms", fmt.Sprint(n*86_400_000), "retention.bytes", fmt.Sprint(n))
		} else if given {
			create.Kafka = configs("retention.ms", "-1", "retention.bytes", "-1")
		}
		s := c.Create(create)
		for name, column := range map[string]int{"ordinary": 1, "operator": 4} {
			if n, given := days(column); given {
				c.Must(policy(name, "", fmt.Sprintf(`{"max-age": "%dD", "max-length-bytes": %[1]d}`, n)))
			}
		}
		if n, given := days(3); given {
			change, _ := catalog.ParseRetention(limits(n))
			c.Must(&catalog.SetRetention{VHost: "/", Name: "s", Incarnation: s.Incarnation, Change: change})
		}
		s, _ = c.Stream("/", "s")
		seconds, _ := catalog.ParseAge(s.Retention().MaxAge)
		if want, _ := days(5); seconds != want*86_400 || s.Retention().MaxLengthBytes != want {
			t.Errorf("%s: the stream has %+v", row, s.Retention())
		}
	}
}

func TestRetention_floor(t *testing.T) {
	topic := catalog.Stream{ConfigsFirst: true, Kafka: configs("retention.bytes", "1000")}
	capped := func(bytes int64) *catalog.Stream {
		s := topic
		s.OperatorPolicy = catalog.Rule{Name: "cap", MaxLengthBytes: bytes}
		return &s
	}
	for name, row := range map[string]struct {
		stream *catalog.Stream
		floor  bool
	}{
		"retention.bytes":          {&topic, true},
		"a cap a quarter above":    {capped(1250), true},
		"a cap within the quarter": {capped(1249), false},
		"a cap below":              {capped(999), false},
		"the same size is set":     {topic.With(catalog.RetentionChange{MaxLengthBytes: new(int64(1000))}), false},
		"a declared size":          {&catalog.Stream{ConfigsFirst: true, Arguments: catalog.Arguments{MaxLengthBytes: catalog.Given(1000)}}, false},
		"a policy":                 {&catalog.Stream{ConfigsFirst: true, Kafka: configs(), Policy: catalog.Rule{MaxLengthBytes: 1000}}, false},
		"during the upgrade":       {topic.InOrder(false), false},
	} {
		r := row.stream.Retention()
		if r.BytesFloor != row.floor || (r.LoweredLimits(topic.Retention()) == "") != row.floor {
			t.Errorf("%s: %+v, which lowers %q", name, r, r.LoweredLimits(topic.Retention()))
		}
	}
}

func TestMissOf(t *testing.T) {
	const year, day = `{"max-age": "1Y"}`, `{"max-age": "1D"}`
	for name, row := range map[string]struct {
		pattern, definition string
		partition           catalog.NewStream
		rival               string // a policy of one day for all streams; its name decides whether it comes first
		want                string
	}{
		"under a default":           {"^audit$", year, catalog.NewStream{Name: "audit-0"}, "all", `^audit(-\d+)?$`},
		"binding keys":              {"^audit$", year, catalog.NewStream{Name: "audit-eu"}, "all", `^audit(-.+)?$`},
		"an alternative":            {"^audit$|^x", year, catalog.NewStream{Name: "audit-0"}, "all", `^audit$|^x|^audit(-\d+)?$`},
		"a shorter declared limit":  {"^audit$", year, catalog.NewStream{Name: "audit-0", Arguments: catalog.Arguments{MaxAge: "1D"}}, "", `^audit(-\d+)?$`},
		"no limit":                  {"^audit$", year, catalog.NewStream{Name: "audit-0"}, "", ""},
		"a config beats the policy": {"^audit$", year, catalog.NewStream{Name: "audit-0", Kafka: configs("retention.ms", "1000")}, "all", ""},
		"it matches":                {"^audit", year, catalog.NewStream{Name: "audit-0"}, "all", ""},
		"an exception comes first":  {"^audit$", year, catalog.NewStream{Name: "audit-0"}, "z", ""},
		"a policy for the exchange": {"^audit$", `{"alternate-exchange": "x"}`, catalog.NewStream{Name: "audit-0"}, "all", ""},
		"a stream that is bound":    {"^audit$", year, catalog.NewStream{Name: "other"}, "all", ""},
		"a stream of that name":     {"^audit$", year, catalog.NewStream{Name: "audit"}, "all", ""},
	} {
		c := catalogtest.Empty(t, catalog.Version)
		c.Must(policy("meant", row.pattern, row.definition))
		if row.rival != "" {
			c.Must(policy(row.rival, `-|other`, day))
		}
		partition := c.Create(row.partition)
		if miss, missed := c.MissOf("/", "audit", slices.Values([]*catalog.Stream{partition})); miss.Pattern != row.want || missed != (row.want != "") {
			t.Errorf("%s: %+v, want the pattern %q", name, miss, row.want)
		}
	}
}
