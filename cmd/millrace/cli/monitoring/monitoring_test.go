package monitoring

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func read(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	must(t, err)
	return string(text)
}

var (
	word     = regexp.MustCompile(`\b[a-zA-Z_]\w*`)
	pair     = regexp.MustCompile(`(\w+)=~?"?([\w|]*)`)
	selector = regexp.MustCompile(`(\w+)\{(.*?)\}`)
	notNames = regexp.MustCompile(`"(\\.|[^"\\])*"|#.*|\$\w+`)
	shown    = regexp.MustCompile(`\{\{(?: \$labels\.)?(\w+)`)

	promQL       = strings.Fields("absent and by changes clamp_max count deriv group_left histogram_quantile label_values max max_over_time min min_over_time offset on or rate resets sum time topk unless")
	targetLabels = []string{"cluster", "instance", "job"}
)

// served has the labels of each metric, both as "name" and as "name=value".
type served map[string][]string

// servedMetrics reads the golden files that the tests of package admin compare with a node's output.
func servedMetrics(t *testing.T) served {
	all := served{"up": targetLabels}
	for line := range strings.Lines(read(t, "../../../../admin/testdata/metrics.txt") + read(t, "../../../../admin/testdata/streams.metrics")) {
		name, labels := word.FindString(line), slices.Clone(targetLabels)
		if strings.HasPrefix(line, "#") {
			continue
		}
		if strings.Contains(line, " HISTOGRAM") {
			name += "_bucket"
			labels = append(labels, "le")
		}
		for _, p := range pair.FindAllStringSubmatch(line, -1) {
			labels = append(labels, p[1], p[1]+"="+p[2])
		}
		all[name] = append(all[name], labels...)
	}
	return all
}

// check fails if an expression, or the text shown with its result, names something unknown.
func (all served) check(expr, text string) error {
	bare := notNames.ReplaceAllString(expr, "")
	if strings.Count(bare, "(") != strings.Count(bare, ")") {
		return fmt.Errorf("unbalanced parentheses in %s", expr)
	}
	words := word.FindAllString(bare, -1)
	var labels []string
	for _, w := range words {
		labels = append(labels, all[w]...)
	}
	if labels == nil {
		return fmt.Errorf("no known metric in %s", expr)
	}
	for _, label := range shown.FindAllStringSubmatch(text, -1) {
		words = append(words, label[1])
	}
	for _, w := range words {
		if all[w] == nil && !slices.Contains(labels, w) && !slices.Contains(promQL, w) {
			return fmt.Errorf("%s is unknown in %s", w, expr)
		}
	}
	for _, s := range selector.FindAllStringSubmatch(expr, -1) {
		for _, p := range pair.FindAllStringSubmatch(s[2], -1) {
			for value := range strings.SplitSeq(p[2], "|") {
				if has := all[s[1]]; !slices.Contains(has, p[1]) || p[1] == "kind" && !slices.Contains(has, "kind="+value) {
					return fmt.Errorf("no series matches %s", s[0])
				}
			}
		}
	}
	return nil
}

func TestCheck_findsMistakes(t *testing.T) {
	all := servedMetrics(t)
	for expr, text := range map[string]string{
		"": "", "millrace_ready + millrace_node_down": "", "sum by (stream) (millrace_ready)": "", "sum(millrace_ready": "",
		`millrace_problems{kind=~"disk_low|disk_full"}`: "", `millrace_ready{stream="s"} * millrace_stream_leads`: "",
		"rate(millrace_confirm_seconds[5m])": "", "millrace_ready": "{{ $labels.stream }}", "millrace_streams": "{{vhost}}",
	} {
		if all.check(expr, text) == nil {
			t.Errorf("%q with %q passes", expr, text)
		}
	}
}

type rule struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

func defaultRules(t *testing.T) []rule {
	var text bytes.Buffer
	must(t, WriteRules(&text, DefaultRuleOptions))
	var file struct{ Groups []struct{ Rules []rule } }
	must(t, yaml.Unmarshal(text.Bytes(), &file))
	return file.Groups[0].Rules
}

// Every grouping and matching keeps clusters apart. A dead node is named by one alert, and silences
// those that follow from it. TestRules_byPromtool shows the effect.
func TestRules_oneAlertForOneCause(t *testing.T) {
	wanted := map[string]string{
		"MillraceAbsent": "absent(up{", "MillraceNodeDown": "{{ $labels.node }}",
		"MillraceScrapeFailed": "unless on (cluster)", "MillraceUnderReplicated": "unless on (cluster) millrace_member_up == 0",
		"MillraceReplicaStalled": "unless on (cluster, node) millrace_member_up == 0",
	}
	for _, r := range defaultRules(t) {
		for _, labels := range regexp.MustCompile(`\b(?:by|on) \((\w+)`).FindAllStringSubmatch(r.Expr, -1) {
			if labels[1] != "cluster" {
				t.Errorf("%s merges clusters by %s", r.Alert, labels[0])
			}
		}
		if strings.Contains(r.Expr+r.Annotations["summary"], wanted[r.Alert]) {
			delete(wanted, r.Alert)
		}
	}
	for alert, part := range wanted {
		t.Errorf("%s lacks %s", alert, part)
	}
}

func TestRules_byPromtool(t *testing.T) {
	if os.Getenv("PROMTOOL") == "" {
		t.Skip(".ci/run and make long STEP=alerts run this test")
	}
	dir := t.TempDir()
	var text bytes.Buffer
	must(t, WriteRules(&text, DefaultRuleOptions))
	must(t, os.WriteFile(dir+"/rules.yaml", text.Bytes(), 0o600))
	must(t, os.WriteFile(dir+"/failures.yaml", []byte(read(t, "testdata/failures.yaml")), 0o600))
	if out, err := exec.Command(os.Getenv("PROMTOOL"), "test", "rules", dir+"/failures.yaml").CombinedOutput(); err != nil {
		t.Errorf("%v\n%s", err, out)
	}
}

func TestRules_useRealMetrics(t *testing.T) {
	all := servedMetrics(t)
	for _, r := range defaultRules(t) {
		if err := all.check(r.Expr, r.Annotations["summary"]); err != nil {
			t.Errorf("%s: %v", r.Alert, err)
		}
	}
}

func TestDashboards_useRealMetrics(t *testing.T) {
	paths, err := WriteDashboards(t.TempDir())
	must(t, err)
	all := servedMetrics(t)
	for _, path := range paths {
		var d struct {
			Templating struct {
				List []struct{ Name, Type, Query string }
			}
			Panels []struct {
				Targets []struct{ Expr, LegendFormat string }
			}
		}
		must(t, json.Unmarshal([]byte(read(t, path)), &d))
		declared := []string{"__rate_interval", "__all"}
		for _, v := range d.Templating.List {
			declared = append(declared, v.Name)
			if v.Type == "query" {
				must(t, all.check(v.Query, ""))
			}
		}
		for _, used := range regexp.MustCompile(`\$\{?(\w+)`).FindAllStringSubmatch(read(t, path), -1) {
			if !slices.Contains(declared, used[1]) {
				t.Errorf("%s lacks the variable %s", path, used[1])
			}
		}
		queries := 0
		for _, p := range d.Panels {
			for _, q := range p.Targets {
				queries++
				must(t, all.check(q.Expr, q.LegendFormat))
			}
		}
		if queries < 15 {
			t.Errorf("%s has only %d queries", path, queries)
		}
	}
}
