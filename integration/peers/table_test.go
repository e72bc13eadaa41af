package peers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/speed"
)

// A result holds the rounds of a row that count.
type result struct {
	row
	rounds  map[*subject][]figures
	failed  bool
	skipped error    // why this machine can't run the row
	notes   []string // about frozen rounds
	profile string   // top entries, if the row missed a goal
}

// subjects returns Millrace and then the peers.
func (r row) subjects() []*subject {
	list := []*subject{r.subject}
	for _, l := range r.lines {
		if !slices.Contains(list, l.peer) {
			list = append(list, l.peer)
		}
	}
	return list
}

func (r *result) median(s *subject, f figure) (median float64, ok bool) {
	var values []float64
	for _, round := range r.rounds[s] {
		if value, ok := round[f]; ok {
			values = append(values, value)
		}
	}
	if len(values) == 0 {
		return 0, false
	}
	return speed.Median(values), true
}

// ratio compares Millrace with the line's peer. For a release it returns the median of the ratios
// of single rounds, because a machine's speed drifts by more than two versions differ.
func (r *result) ratio(l line) float64 {
	if l.peer != released1 && l.peer != released3 {
		ours, _ := r.median(r.subject, l.figure)
		theirs, _ := r.median(l.peer, l.figure)
		return ours / theirs
	}
	var ratios []float64
	ours, theirs := r.rounds[r.subject], r.rounds[l.peer]
	for i := range min(len(ours), len(theirs)) {
		ratios = append(ratios, ours[i][l.figure]/theirs[i][l.figure])
	}
	if len(ratios) == 0 {
		return 0
	}
	return speed.Median(ratios)
}

const (
	met    = "met"
	missed = "**missed**"
	failed = "**failed**"
)

func (r *result) verdict(l line) string {
	ours, haveOurs := r.median(r.subject, l.figure)
	theirs, haveTheirs := r.median(l.peer, l.figure)
	switch {
	case r.skipped != nil:
		return "skipped"
	case r.failed || !haveOurs || !haveTheirs:
		return failed
	case min(ours, theirs) <= 0 && l.figure.unit != " %": // only a share can really be zero
		return failed
	case l.goal.met == nil:
		return ""
	case l.goal.met(ours, theirs, r.ratio(l)):
		return met
	}
	return missed
}

func (r *result) missesGoal() bool {
	return slices.ContainsFunc(r.lines, func(l line) bool { return r.verdict(l) == missed })
}

// requireGoals prints the ratio of each line with a goal, and fails the test unless the goal is met.
func (r *result) requireGoals(t *testing.T) {
	for _, l := range r.lines {
		if l.goal.met == nil {
			continue
		}
		t.Logf("FIGURE %s, %s: %s × %s; goal: %s", r.work, l.figure.name, number(r.ratio(l)), l.peer.name, l.goal.text(l.figure))
		if r.verdict(l) != met {
			t.Errorf("%s misses its goal", r.id)
		}
	}
}

// markdown returns the row's lines of the table.
func (r *result) markdown() (text string) {
	id, work := r.id, r.work
	for _, l := range r.lines {
		var millrace, peer, ratio, goal string
		ours, haveOurs := r.median(r.subject, l.figure)
		if haveOurs {
			millrace = l.figure.format(ours)
		}
		if theirs, ok := r.median(l.peer, l.figure); ok {
			peer = l.peer.name + ": " + l.figure.format(theirs)
			if haveOurs && theirs > 0 {
				ratio = number(r.ratio(l))
				if l.peer.isOtherBroker() && l.figure.better(theirs, ours) {
					ratio = "**" + ratio + "**"
				}
			}
		}
		if l.goal.text != nil {
			goal = l.goal.text(l.figure)
		}
		text += "| " + strings.Join([]string{id, work, l.figure.name, millrace, peer, ratio, goal, r.verdict(l)}, " | ") + " |\n"
		id, work = "", ""
	}
	return text
}

// table returns the results in the order of their numbers, followed by the notes and the profiles.
func table(results []*result) string {
	text := "| row | work | figure | Millrace | peer | ratio | goal | result |\n|---|---|---|---|---|---|---|---|\n"
	var skips, notes, profiles string
	for _, r := range slices.SortedStableFunc(slices.Values(results), func(a, b *result) int {
		return cmp.Or(cmp.Compare(a.id[0], b.id[0]), cmp.Compare(len(a.id), len(b.id)), cmp.Compare(a.id, b.id))
	}) {
		text += r.markdown()
		if r.skipped != nil {
			skips += fmt.Sprintf("\n%s was skipped, because %v.\n", r.id, r.skipped)
		}
		if len(r.notes) > 0 {
			notes += fmt.Sprintf("- %s: %s.\n", r.id, strings.Join(r.notes, "; "))
		}
		if r.profile != "" {
			profiles += fmt.Sprintf("\nProfile of %s, %s:\n\n```\n%s```\n", r.id, r.work, r.profile)
		}
	}
	text += skips
	if notes != "" {
		text += "\nFrozen rounds, with the share of their time for which the machine stood still:\n\n" + notes
	}
	return text + profiles
}

func TestTable_judgesMedians(t *testing.T) {
	r := &result{
		row: row{id: "P1", work: "publish", subject: millrace1, lines: []line{
			{rate, rabbit1, ratioAtLeast(7)}, {cpu, rabbit1, atMost(0.25)}, {rate, nats1, ratioAtLeast(1)}, {p50, rabbit1, noGoal},
		}},
		rounds: map[*subject][]figures{
			millrace1: {{rate: 9e6, cpu: 0.1, p50: 3}, {rate: 3e6, cpu: 0.2}, {rate: 2e6, cpu: 0.9}},
			rabbit1:   {{rate: 5e5, cpu: 2, p50: 2}},
		},
	}
	want := "| P1 | publish | rate | 3M/s | RabbitMQ: 500k/s | 6 | ratio ≥ 7 | **missed** |\n" +
		"|  |  | CPU per message | 0.2 µs | RabbitMQ: 2 µs | 0.1 | ≤ 0.25 µs | met |\n" +
		"|  |  | rate | 3M/s |  |  | ratio ≥ 1 | **failed** |\n" +
		"|  |  | p50 | 3 ms | RabbitMQ: 2 ms | **1.5** |  |  |\n"
	if got := r.markdown(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestTable_comparesReleasesRoundByRound(t *testing.T) {
	l := line{rate, released1, ratioAtLeast(0.95)}
	// The machine halves its speed between the two brokers' second rounds.
	for want, rounds := range map[string]map[*subject][]figures{
		met:    {millrace1: {{rate: 100}, {rate: 50}, {rate: 50}}, released1: {{rate: 100}, {rate: 100}, {rate: 50}}},
		missed: {millrace1: {{rate: 90}, {rate: 90}, {rate: 45}}, released1: {{rate: 100}, {rate: 50}, {rate: 50}}},
	} {
		r := &result{row: row{subject: millrace1}, rounds: rounds}
		if got := r.verdict(l); got != want {
			t.Errorf("the verdict at ratio %v is %s, want %s", r.ratio(l), got, want)
		}
	}
}
