package peers

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The run's results stand between these lines of the page.
const (
	pagePath  = "../../docs/performance.md"
	pageBegin = "<!-- make bench-peers RECORD=1 writes the text from here -->\n"
	pageEnd   = "<!-- to here -->\n"
)

// headlineTable returns the headlines of the rows that were measured.
func headlineTable(results []*result) string {
	text := "| | Millrace | RabbitMQ |\n|---|---|---|\n"
	for _, h := range headlines {
		for _, r := range results {
			at := slices.IndexFunc(r.lines, func(l line) bool { return l.peer == rabbit1 || l.peer == rabbit3 })
			if r.id == h.id && at >= 0 {
				l := r.lines[at]
				text += "| " + strings.Join([]string{h.text, r.cell(r.subject, l.metric), r.cell(l.peer, l.metric)}, " | ") + " |\n"
			}
		}
	}
	return text
}

// pageWith returns the page with new results.
func pageWith(t *testing.T, measurements string) []byte {
	page, err := os.ReadFile(pagePath)
	check(t, err)
	before, rest, _ := strings.Cut(string(page), pageBegin)
	_, after, found := strings.Cut(rest, pageEnd)
	if !found {
		t.Fatalf("%s lacks the lines %q and %q", pagePath, pageBegin, pageEnd)
	}
	return []byte(before + pageBegin + goalColumn.ReplaceAllString(measurements, "$1") + pageEnd + after)
}

// goalColumn matches a line of the table of all results. The goals are for contributors, so the page lacks that column.
var goalColumn = regexp.MustCompile(`(?m)^((?:\|[^|\n]*){6}\|)[^|\n]*\|$`)

func TestPage_hasAPlaceForTheMeasurements(t *testing.T) {
	if page := string(pageWith(t, "|1|2|3|4|5|6|goal|\n")); !strings.Contains(page, pageBegin+"|1|2|3|4|5|6|\n"+pageEnd) || !strings.Contains(page, "## Method") {
		t.Errorf("the page has become:\n%s", page)
	}
}
