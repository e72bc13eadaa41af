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
	return fmt.Sprintf("%s/%d", s.Arguments.MaxAge, s.Arguments.MaxLengthBytes.Value)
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
		p, report := plan(t, encode(f), newCluster("0.2.0"), asGuest)
		if got, want := limitsOf(t, p.state, "s"), fmt.Sprintf("%s/%d", row.Effective.Age, row.Effective.Bytes); got != want {
			t.Errorf("%s: the limits are %s, and RabbitMQ's %s:\n%s", row.Name, got, want, report)
		}
	}
}

// RabbitMQ 4 refuses these keys, but the files of older releases have them.
func TestPolicies_keysOfOlderReleases(t *testing.T) {
	for _, key := range []string{"ha-mode", "ha-sync-batch-size", "max-priority", "single-active-consumer"} {
		file := `{"queues": [{"name": "s", "type": "stream"}], "policies": [
			{"name": "high", "pattern": "(?<=x)", "priority": 1, "definition": {"max-length-bytes": 5, "` + key + `": 1}},
			{"name": "low", "pattern": "", "definition": {"max-age": "30D"}}]}`
		if p, report := plan(t, []byte(file), newCluster("0.2.0"), asGuest); limitsOf(t, p.state, "s") != "30D/0" || !strings.Contains(report, key) {
			t.Errorf("%s: the limits are %s:\n%s", key, limitsOf(t, p.state, "s"), report)
		}
	}
}

func TestPlan_changedLimits(t *testing.T) {
	const (
		policy = `, "policies": [{"name": "p", "definition": {"max-age": "1D", "max-length-bytes": 9}}]`
		capped = `, "parameters": [{"name": "o", "component": "operator_policy", "value": {"definition": {"max-length-bytes": 7}}}]`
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
		{`{"max-length-bytes": null}`, capped, "7D/7"},
	} {
		first, _ := plan(t, file(row.retention, row.rest), newCluster("0.2.0"), asGuest)
		exported := encode(Export(first.state))
		second, report := plan(t, exported, newCluster("0.2.0"), asGuest)
		if a, b := limitsOf(t, first.state, "s"), limitsOf(t, second.state, "s"); a != row.want || b != row.want {
			t.Errorf("%s%s: the limits are %s, and %s after an export; want %s:\n%s", row.retention, row.rest, a, b, row.want, report)
		}
		if !strings.Contains(string(exported), `"x-max-age":"7D","x-max-length-bytes":100`) {
			t.Errorf("%s%s: the export lacks the declared arguments: %s", row.retention, row.rest, exported)
		}
	}
	existing, _ := plan(t, file(`{}`, ""), newCluster("0.2.0"), asGuest)
	for retention, says := range map[string]string{
		`{"max-age": "1D"}`: "--shorten-retention", `{"max-age": "soon"}`: "soon", `{"max_age": "14D"}`: "max_age", `{"max-length-bytes": -1}`: "-1",
	} {
		if p, report := plan(t, file(retention, ""), existing.state, asGuest); len(p.steps) > 0 || !strings.Contains(report, says) {
			t.Errorf("%s: %d steps, want none and %q:\n%s", retention, len(p.steps), says, report)
		}
	}
}
