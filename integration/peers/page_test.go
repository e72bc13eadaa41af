package peers

import (
	"cmp"
	"encoding/xml"
	"iter"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// A run's results stand between the beginning of a pagePart and the next end.
const (
	pagePath  = "../../docs/performance.md"
	pageBegin = "<!-- make bench-peers RECORD=1 writes the text from here -->\n"
	pageEnd   = "<!-- to here -->\n"
)

// A pagePart is a table of the page. It takes no fewer or shorter rounds than it names.
type pagePart struct {
	begin  string
	rows   []row
	rounds int
	span   time.Duration
	text   func(*run) string
}

var pageParts = []pagePart{
	{pageBegin, pageRows, defaultRounds, defaultSpan, (*run).page},
	{"<!-- make bench OF=kafka ROWS=shapes RECORD=1 writes the text from here -->\n", shapeRows, kafkaRounds, kafkaSpan, (*run).shapesPage},
	{"<!-- make bench OF=kafka ROWS=port RECORD=1 writes the text from here -->\n", kafkaRows, kafkaRounds, kafkaSpan, (*run).portPage},
}

func (p pagePart) isMeasuredBy(rows []row) bool {
	isLeftOut := func(ours row) bool { return !slices.ContainsFunc(rows, func(r row) bool { return r.id == ours.id }) }
	return *rounds >= p.rounds && *span >= p.span && !slices.ContainsFunc(p.rows, isLeftOut)
}

// chartName is the file beside the page.
const chartName = "performance.svg"

// A pageLine compares a headline with one peer. Only a headline's first one has its text.
type pageLine struct {
	line
	text string
}

func pageLines(headlines []headline, results []*result) iter.Seq2[*result, pageLine] {
	return func(yield func(*result, pageLine) bool) {
		for _, h := range headlines {
			at := slices.IndexFunc(results, func(r *result) bool { return r.id == h.id })
			if at < 0 {
				continue
			}
			for _, l := range results[at].lines {
				if l.metric != h.metric || !l.peer.isOtherBroker() {
					continue
				}
				if !yield(results[at], pageLine{l, h.text}) {
					return
				}
				h.text = ""
			}
		}
	}
}

func pageTable(headlines []headline, results []*result) string {
	text := "| work | Millrace | peer | ratio |\n|---|---|---|---|\n"
	for r, l := range pageLines(headlines, results) {
		ours := ""
		if l.text != "" {
			ours = r.cell(r.subject, l.metric)
		}
		peer, quotient := r.comparison(l.line)
		text += "| " + strings.Join([]string{l.text, ours, peer, quotient}, " | ") + " |\n"
	}
	return text
}

// barsOf leaves out the lines that lack a result.
func barsOf(results []*result) (bars []bar) {
	work := ""
	for r, l := range pageLines(headlines, results) {
		work = cmp.Or(l.text, work)
		advantage, ok := r.ratio(l.line)
		if !ok {
			continue
		}
		if l.metric.better(0, 1) {
			advantage = 1 / advantage
		}
		bars = append(bars, bar{work: work, peer: l.peer.name, advantage: advantage})
		work = ""
	}
	return bars
}

// pageWith returns the page with new results.
func pageWith(t *testing.T, begin, measurements string) []byte {
	page, err := os.ReadFile(pagePath)
	check(t, err)
	before, rest, _ := strings.Cut(string(page), begin)
	_, after, found := strings.Cut(rest, pageEnd)
	if !found {
		t.Fatalf("%s lacks the lines %q and %q", pagePath, begin, pageEnd)
	}
	return []byte(before + begin + measurements + pageEnd + after)
}

func TestPage_hasAPlaceForTheMeasurements(t *testing.T) {
	for _, part := range pageParts {
		page := string(pageWith(t, part.begin, "figures\n"))
		if !strings.Contains(page, part.begin+"figures\n"+pageEnd) || strings.Count(page, pageEnd) != len(pageParts) {
			t.Errorf("the page has become:\n%s", page)
		}
	}
}

// Millrace has twice each peer's figure, which wins a rate and loses a time.
func TestPage_showsWinsAndLosses(t *testing.T) {
	var results []*result
	for _, row := range pageRows {
		r := &result{row: row, rounds: map[*subject][]measurements{}}
		for _, l := range row.lines {
			r.rounds[row.subject] = append(r.rounds[row.subject], measurements{l.metric: 4})
			r.rounds[l.peer] = append(r.rounds[l.peer], measurements{l.metric: 2})
		}
		results = append(results, r)
	}
	text, bars := pageTable(headlines, results), barsOf(results)
	for _, h := range headlines {
		want := 0.5
		if h.metric.unit == rate.unit || h.metric == messagesLeft {
			want = 2
		}
		drawn := slices.ContainsFunc(bars, func(b bar) bool { return b.work == h.text && b.advantage == want })
		if !drawn || !strings.Contains(text, h.text+" | 4") {
			t.Errorf("%s: the chart has %v, and the table is\n%s", h.text, bars, text)
		}
	}
	if strings.Contains(text, "Millrace 0.") {
		t.Errorf("the page compares with an earlier release:\n%s", text)
	}
	if strings.Contains(text, "Kafka") {
		t.Errorf("the page compares with a Kafka that is not warm:\n%s", text)
	}
	check(t, xml.Unmarshal([]byte(chart(bars)), new(struct{})))
}
