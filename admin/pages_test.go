package admin

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	"go.yaml.in/yaml/v3"

	"github.com/millrace/millrace/node/config"
)

// TestPages keeps three pages of the reference equal to what a node serves; make docs writes them.
func TestPages(t *testing.T) {
	for name, want := range map[string]string{"metrics.md": metricsPage(t), "api.md": apiPage(t), "problems.md": problemsPage()} {
		page := "../docs/reference/" + name
		if *rewrite {
			if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(page); err != nil || string(got) != want {
			t.Errorf("docs/reference/%s is out of date, %v: run `make docs`", name, err)
		}
	}
}

var pageCell = strings.NewReplacer("|", `\|`, "<", "&lt;", "\n", " ")

// descriptionText is the only way to the parts of a prometheus.Desc.
var descriptionText = regexp.MustCompile(`^Desc\{fqName: "(millrace_\w+)", help: "(.*?)"(?:, unit: "[^"]*")?, constLabels: \{\}, variableLabels: \{(.*)\}\}$`)

func metricsPage(t *testing.T) string {
	t.Helper()
	described := make(chan *prometheus.Desc, 1000)
	newMetricsAPI(Parts{Config: &config.Config{}}, nil).registry.Describe(described)
	close(described)
	rows := map[string]string{}
	for d := range described {
		if part := descriptionText.FindStringSubmatch(d.String()); part != nil {
			rows[part[1]] = fmt.Sprintf("| `%s` | %s | %s |\n", part[1], strings.ReplaceAll(part[3], ",", ", "), pageCell.Replace(part[2]))
		}
	}
	if len(rows) < 20 {
		t.Fatalf("%d metrics are described", len(rows))
	}
	var b strings.Builder
	b.WriteString("# Metrics\n\n`make docs` writes this page. Prometheus reads both paths on port 7080. It needs a login only with `http.metrics = \"login\"`.\n\n" +
		"## /metrics\n\nThe node as a whole, beside the usual metrics of the Go runtime (`go_`) and the process (`process_`).\n\n| metric | labels | meaning |\n|---|---|---|\n")
	for _, name := range slices.Sorted(maps.Keys(rows)) {
		b.WriteString(rows[name])
	}
	b.WriteString("\n## /metrics/streams\n\nEach stream that has a replica on the node. All have the labels `vhost` and `stream`.\n\n| metric | further labels | meaning |\n|---|---|---|\n")
	golden, err := os.ReadFile("testdata/streams.metrics")
	if err != nil {
		t.Fatal(err)
	}
	families := parse(t, string(golden))
	for _, name := range slices.Sorted(maps.Keys(families)) {
		labels := map[string]bool{}
		for _, m := range families[name].Metric {
			for _, l := range m.Label {
				if l.GetName() != "vhost" && l.GetName() != "stream" {
					labels[l.GetName()] = true
				}
			}
		}
		fmt.Fprintf(&b, "| `%s` | %s | %s |\n", name, strings.Join(slices.Sorted(maps.Keys(labels)), ", "), pageCell.Replace(families[name].GetHelp()))
	}
	return b.String()
}

func apiPage(t *testing.T) string {
	t.Helper()
	var description struct {
		Paths map[string]map[string]yaml.Node `yaml:"paths"`
	}
	if err := yaml.Unmarshal(openAPI, &description); err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.WriteString("# HTTP API\n\n`make docs` writes this page from [openapi.yaml](../../admin/openapi.yaml), which has the fields and the rules for names. A node serves\n" +
		"it on port 7080 under `/api/v1/openapi.yaml`. A call logs in with a password or an [OAuth 2 token](access.md#oauth-2), and\n" +
		"[tags](access.md#tags) say who may call what. The calls behind backups and the console are private, and are not listed.\n\n| call | tag | what it does |\n|---|---|---|\n")
	for _, path := range slices.Sorted(maps.Keys(description.Paths)) {
		for _, method := range []string{"get", "post", "put", "patch", "delete"} {
			node, ok := description.Paths[path][method]
			if !ok || strings.Contains(path, "/api/v1/") && node.Kind == yaml.AliasNode {
				continue // the same call with its names in the query
			}
			var call struct {
				Summary string `yaml:"summary"`
				Tag     string `yaml:"x-tag"`
			}
			if err := node.Decode(&call); err != nil {
				t.Fatal(err)
			}
			fmt.Fprintf(&b, "| `%s %s` | %s | %s |\n", strings.ToUpper(method), path, call.Tag, pageCell.Replace(call.Summary))
		}
	}
	return b.String()
}

const problemsIntro = "# Problem codes and exit codes\n\n" +
	"`make docs` writes this page. [Troubleshooting](../troubleshooting.md) starts from the symptoms instead.\n\n" +
	"## Problem codes\n\n" +
	"`millrace status` describes each current problem and its remedy. The code is the `kind` in its JSON output and in the metric\n" +
	"`millrace_problems`. A warning or a critical problem of the cluster makes `status` exit with 8. Advice affects no exit code, metric or alert.\n\n" +
	"An application's problem has its metric and alert, but leaves the cluster healthy, so that it holds up no restart or upgrade. `status` lists it in a section of\n" +
	"its own, which is `application_problems` in JSON. `consumer list`, `publisher list` and the console show it beside its subject, and `check lag` warns of it.\n\n" +
	"| code | severity | scope | fails `/readyz` | remedy |\n" +
	"|---|---|---|---|---|\n"

const exitCodes = `
## Exit codes

| code | meaning |
|---|---|
| 0 | success |
| 1 | failure |
| 2 | wrong usage |
| 3 | not found |
| 4 | already exists, or conflicts |
| 5 | permission denied |
| 6 | unreachable, or timed out |
| 7 | refused, because data would be lost |
| 8 | the cluster is degraded, or the result is usable but incomplete |
| 78 | invalid server settings, under systemd |
| 130 | interrupted |

` + "`millrace check` follows the convention of monitoring plugins instead: 0 ok, 1 warning, 2 critical and 3 unknown.\n"

func problemsPage() string {
	rows := slices.Concat(problemRows(nodeConditions), problemRows(clusterConditions))
	slices.Sort(rows)
	return problemsIntro + strings.Join(rows, "") + exitCodes
}

func problemRows[T any](conditions []condition[T]) (rows []string) {
	for _, c := range conditions {
		rows = append(rows, fmt.Sprintf("| `%s` | %s | %s | %s | %s |\n", c.kind, c.level, cmp.Or(when(c.subjects != nil, ScopeApplication), "cluster"), when(c.unready, "yes"), pageCell.Replace(c.remedy)))
	}
	return rows
}
