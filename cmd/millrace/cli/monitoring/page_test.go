package monitoring

import (
	"flag"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the page of alerts anew")

const alertsIntro = "# Alerts\n\n" +
	"`make docs` writes this page from the output of `millrace generate prometheus-rules`, whose flags change the thresholds for lag and\n" +
	"confirm latency. [Monitoring](../monitoring.md) shows how to install the rules. Prometheus fills in the words in capitals.\n"

// placeholder matches a Prometheus template, and captures its label or the word "value".
var placeholder = regexp.MustCompile(`\{\{.*?\$(?:labels\.)?(\w+).*?\}\}`)

// TestPage keeps docs/reference/alerts.md equal to the rules; make docs writes it.
func TestPage(t *testing.T) {
	const page = "../../../../docs/reference/alerts.md"
	names := strings.NewReplacer("value", "N", "reference", "NAME", "for", "PURPOSE")
	var want strings.Builder
	want.WriteString(alertsIntro)
	for _, r := range defaultRules(t) {
		text := placeholder.ReplaceAllStringFunc(r.Annotations["summary"]+" "+r.Annotations["description"], func(s string) string {
			return strings.ToUpper(names.Replace(placeholder.FindStringSubmatch(s)[1]))
		})
		fmt.Fprintf(&want, "\n## %s\n\n%s\n\nFires as **%s** after %s of:\n\n```promql\n%s```\n", r.Alert, text, r.Labels["severity"], r.For, r.Expr)
	}
	if *rewrite {
		must(t, os.WriteFile(page, []byte(want.String()), 0o644))
	}
	if read(t, page) != want.String() {
		t.Errorf("%s is out of date: run `make docs`", page)
	}
}
