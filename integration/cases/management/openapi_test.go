//go:build cases

package management

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/integration/harness"
)

// Generated clients can send only the parameters that openapi.yaml declares. Every change takes accept, and dry_run
// is declared where the node has a preview. Only a whole node has the routes of all packages.
func TestOpenAPI_declaresAcceptAndDryRun(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	var description struct {
		Paths map[string]map[string]yaml.Node
	}
	harness.Must(t, yaml.Unmarshal([]byte(n.Request("GET", "/api/v1/openapi.yaml", nil).Body), &description))
	placeholder := regexp.MustCompile(`\{\w+\}`)
	previews := 0
	for path, methods := range description.Paths {
		var shared []parameter
		if node, ok := methods["parameters"]; ok {
			harness.Must(t, node.Decode(&shared))
		}
		for method, node := range methods {
			if method == "parameters" || method == "get" {
				continue
			}
			var operation struct{ Parameters []parameter }
			harness.Must(t, node.Decode(&operation))
			declares := func(name string) bool {
				return slices.Contains(operation.Parameters, parameter{Ref: "#/components/parameters/" + name})
			}
			address := placeholder.ReplaceAllString(path, "x") + "?dry_run=true"
			for _, p := range shared {
				if p.In == "query" {
					address += "&" + p.Name + "=x"
				}
			}
			answer := n.Request(strings.ToUpper(method), address, struct{}{})
			hasPreview := !strings.Contains(answer.Body, `"no_dry_run"`)
			if hasPreview {
				previews++
			}
			if declares("DryRun") != hasPreview {
				t.Errorf("%s %s declares dry_run: %v, and answers %d %s", method, path, declares("DryRun"), answer.Status, answer.Body)
			}
			if !declares("Accept") {
				t.Errorf("%s %s does not declare accept", method, path)
			}
		}
	}
	if previews == 0 {
		t.Error("no call has a preview")
	}
}

type parameter struct {
	Ref      string `yaml:"$ref"`
	Name, In string
}
