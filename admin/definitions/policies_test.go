package definitions

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/millrace/millrace/cluster/catalog"
)

func limitsOf(t *testing.T, view *catalog.State, name string) string {
	t.Helper()
	s, ok := view.Stream("/", name)
	if !ok {
		t.Fatalf("there is no stream %q", name)
	}
	return fmt.Sprintf("%s/%d", s.Retention().MaxAge, s.Retention().MaxLengthBytes)
}

// Each row holds the policies that were set on RabbitMQ 4.2.5, and its answer for a stream
// that they match.
func TestPolicies_asRabbitMQAppliesThem(t *testing.T) {
	var rows []struct {
		Name             string
		Policies         []Policy
		OperatorPolicies []Policy `json:"operator_policies"`
		Effective        struct {
			Age   string `json:"max-age"`
			Bytes int64  `json:"max-length-bytes"`
		} `json:"effective_policy_definition"`
	}
	if err := json.Unmarshal(read(t, "policies-rabbitmq-4.2.5.json"), &rows); err != nil || len(rows) == 0 {
		t.Fatal(len(rows), err)
	}
	for _, row := range rows {
		f := File{Policies: row.Policies, Queues: []Queue{{Resource: Resource{Name: "s", Type: "stream"}}}}
		for _, policy := range row.OperatorPolicies {
			f.Parameters = append(f.Parameters, Parameter{Component: "operator_policy", Name: policy.Name, Value: encode(policy)})
		}
		p, report := plan(t, encode(f), newCluster("0.10.0"), asGuest)
		if got, want := limitsOf(t, p.state, "s"), fmt.Sprintf("%s/%d", row.Effective.Age, row.Effective.Bytes); got != want {
			t.Errorf("%s: the limits are %s, and RabbitMQ's %s:\n%s", row.Name, got, want, report)
		}
	}
}

// RabbitMQ 4 refuses these keys, but the files of older releases have them.
func TestPolicies_keysOfOlderReleases(t *testing.T) {
	for _, key := range []string{"ha-mode", "ha-sync-batch-size", "max-priority", "single-active-consumer"} {
		file := `{"queues": [{"name": "s", "type": "stream"}], "policies": [
			{"name": "high", "pattern": "s", "priority": 1, "definition": {"max-length-bytes": 5, "` + key + `": 1}},
			{"name": "low", "pattern": "", "definition": {"max-age": "30D"}}]}`
		if p, report := plan(t, []byte(file), newCluster("0.10.0"), asGuest); limitsOf(t, p.state, "s") != "30D/0" || !strings.Contains(report, key) {
			t.Errorf("%s: the limits are %s:\n%s", key, limitsOf(t, p.state, "s"), report)
		}
	}
}

func TestPlan_changedLimits(t *testing.T) {
	const (
		policy = `, "policies": [{"name": "p", "pattern": "", "definition": {"max-age": "1D", "max-length-bytes": 9}}]`
		capped = `, "parameters": [{"name": "o", "component": "operator_policy", "value": {"pattern": "", "definition": {"max-length-bytes": 7}}}]`
	)
	file := func(retention, rest string) []byte {
		return []byte(`{"queues": [{"name": "s", "type": "stream", "arguments": {"x-max-age": "7D", "x-max-length-bytes": 100},
			"millrace_retention": ` + retention + `}]` + rest + `}`)
	}
	for _, row := range []struct{ retention, rest, want string }{
		{`{}`, "", "7D/100"},
		{`{"max-age": "14D"}`, "", "14D/100"},
		{`{"max-age": null, "max-length-bytes": 9007199254740993}`, "", "/9007199254740993"},
		{`{"max-age": "14D"}`, policy, "14D/9"},
		{`{"max-age": "7D"}`, policy, "7D/9"},
		{`{"max-length-bytes": null}`, capped, "7D/7"},
	} {
		first, _ := plan(t, file(row.retention, row.rest), newCluster("0.10.0"), asGuest)
		exported := encode(Export(first.state))
		second, report := plan(t, exported, newCluster("0.10.0"), asGuest)
		if a, b := limitsOf(t, first.state, "s"), limitsOf(t, second.state, "s"); a != row.want || b != row.want {
			t.Errorf("%s%s: the limits are %s, and %s after an export; want %s:\n%s", row.retention, row.rest, a, b, row.want, report)
		}
		if !strings.Contains(string(exported), `"x-max-age":"7D","x-max-length-bytes":100`) {
			t.Errorf("%s%s: the export lacks the declared arguments: %s", row.retention, row.rest, exported)
		}
	}
	existing, _ := plan(t, file(`{}`, ""), newCluster("0.10.0"), asGuest)
	for retention, says := range map[string]string{
		`{"max-age": "1D"}`: "--accept retention", `{"max-age": "soon"}`: "soon", `{"max_age": "14D"}`: "max_age", `{"max-length-bytes": -1}`: "-1",
	} {
		if p, report := plan(t, file(retention, ""), existing.state, asGuest); len(p.steps) > 0 || !strings.Contains(report, says) {
			t.Errorf("%s: %d steps, want none and %q:\n%s", retention, len(p.steps), says, report)
		}
	}
}

func TestPlan_policiesShortenOnlyIfAsked(t *testing.T) {
	const (
		stream = `"queues": [{"name": "s", "type": "stream", "arguments": {"x-max-age": "7D"}}]`
		hour   = `{"name": "hour", "pattern": "", "definition": {"max-age": "1h"}}`
	)
	existing, _ := plan(t, []byte("{"+stream+"}"), newCluster("0.10.0"), asGuest)
	for _, row := range []struct {
		file             string
		careful, shorten string
	}{
		{`"policies": [` + hour + `]`, "7D/0", "1h/0"},
		{`"parameters": [{"name": "o", "component": "operator_policy", "value": ` + hour + `}]`, "7D/0", "1h/0"},
		{`"policies": [` + hour + `, {"name": "year", "pattern": "s", "priority": 1, "definition": {"max-age": "1Y"}}]`, "1Y/0", "1Y/0"},
		{`"policies": [` + hour + `], "queues": [{"name": "s", "type": "stream", "arguments": {"x-max-age": "7D"}, "millrace_retention": {"max-age": "9D"}}]`, "9D/0", "9D/0"},
		// A policy that can't be read might have governed the stream.
		{`"policies": [` + hour + `, {"name": "year", "pattern": "(?<=s)", "priority": 1, "definition": {"max-age": "1Y"}}]`, "7D/0", "7D/0"},
		{`"policies": [` + hour + `, {"name": "year", "pattern": "s", "priority": 1, "definition": {"max-age": "1y"}}]`, "7D/0", "7D/0"},
		{`"policies": [{"name": "p", "patern": "^x", "definition": {"max-age": "1h"}}]`, "7D/0", "7D/0"},
	} {
		for options, want := range map[*Options]string{{}: row.careful, {ShortenRetention: true}: row.shorten} {
			p, report := plan(t, []byte("{"+row.file+"}"), existing.state, *options)
			if got := limitsOf(t, p.state, "s"); got != want || (want == "7D/0") != (len(p.Report.With(Skipped)) > 0) {
				t.Errorf("%s with %+v: the limits are %s, want %s:\n%s", row.file, *options, got, want, report)
			}
		}
	}
}

// The importing node may not know yet of a stream that another node has created.
func TestApply_leavesAStreamThatThePlanHasNotSeen(t *testing.T) {
	existing, _ := plan(t, []byte(`{"queues": [{"name": "s", "type": "stream"}]}`), newCluster("0.10.0"), asGuest)
	p, _ := plan(t, []byte(`{"queues": [{"name": "s", "type": "stream", "millrace_retention": {"max-age": "1s"}}]}`), newCluster("0.10.0"), asGuest)
	state := existing.state
	err := p.apply(func(s *step) error {
		if create, ok := s.command.(*catalog.CreateStreams); ok {
			create.Streams[0].Incarnation++ // the cluster draws a new one
		}
		var result catalog.Result
		state, result, _ = state.Do(catalog.Command{Body: s.command})
		return result.Err()
	}, func(Entry) {})
	if got := limitsOf(t, state, "s"); err != nil || got != "/0" || len(p.Report.With(Skipped)) != 2 {
		t.Errorf("the limits are %s after %v: %v", got, p.Report.Entries, err)
	}
}

func TestPlan_namesTies(t *testing.T) {
	const file = `{"queues": [{"name": "orders", "type": "stream"}, {"name": "other", "type": "stream"}], "policies": [
		{"name": "a", "pattern": "^%s", "definition": {"max-age": "1Y"}}, {"name": "b", "pattern": "^o", "definition": {"max-age": "1h"}}]}`
	for pattern, ties := range map[string]int{"o": 1, "other": 1, "x": 0} {
		if _, report := plan(t, fmt.Appendf(nil, file, pattern), newCluster("0.10.0"), asGuest); strings.Count(report, `"a" has the same priority`) != ties {
			t.Errorf("with the pattern %q:\n%s", pattern, report)
		}
	}
}

func TestPlan_namesStreamsThatASkippedPolicyWouldKeepLonger(t *testing.T) {
	const file = `{"policies": [{"name": "year", "pattern": "(?<=s)", "definition": {"max-age": "1Y"}},
		{"name": "above", "pattern": "^governed$", "priority": 1, "definition": {"max-age": "1h"}}],
		"queues": [{"name": "short", "type": "stream", "arguments": {"x-max-age": "7D"}}, {"name": "governed", "type": "stream"},
		{"name": "long", "type": "stream", "arguments": {"x-max-age": "2Y"}}, {"name": "endless", "type": "stream"}]}`
	_, report := plan(t, []byte(file), newCluster("0.10.0"), asGuest)
	if !strings.Contains(report, `skipped retention "short" in "/": the stream has max-age 7D as declared (was 1Y), because policy "year"`) || strings.Count(report, "skipped retention") != 1 {
		t.Error(report)
	}
}

func TestPlan_keysOfPolicies(t *testing.T) {
	for definition, want := range map[string]string{
		`"alternate-exchange": "rest", "initial-cluster-size": 1`: `created policy "p" in "/"`,
		`"max-age": "1h", "maxage": "1h"`:                         `created policy "p" in "/": the keys ["maxage"] have no effect`,
		`"stream-filter-size-bytes": 3`:                           `created policy "p" in "/": the keys ["stream-filter-size-bytes"] have no effect`,
		`"alternate-exchange": "rest", "expires": 1`:              `created policy "p" in "/": the keys ["expires"] have no effect`,
		`"max-age": "1h", "federation-upstream-set": "all"`: `created policy "p" in "/"
skipped policy key "p" in "/": Millrace has no federation or sharding, so ["federation-upstream-set"] move no messages`,
	} {
		file := `{"policies": [{"name": "p", "pattern": "", "definition": {` + definition + `}}]}`
		if _, report := plan(t, []byte(file), newCluster("0.10.0"), asGuest); report != want+"\n" {
			t.Errorf("%s:\n%s", definition, report)
		}
	}
}
