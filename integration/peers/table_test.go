package peers

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/speed"
)

// A result holds the rounds of a row that count.
type result struct {
	row
	rounds   map[*subject][]measurements
	failed   bool
	skipped  error         // why this machine can't run the row
	repeated time.Duration // spent on repeats of stalled rounds
	notes    []string      // the rounds that count although they stalled
	profile  string        // top entries, with -profile
}

// subjects returns Millrace and then the peers that this machine can run.
func (r row) subjects() []*subject {
	list := []*subject{r.subject}
	for _, l := range r.lines {
		if l.peer != nil && l.peer.unavailable() == nil && !slices.Contains(list, l.peer) {
			list = append(list, l.peer)
		}
	}
	return list
}

// values returns a metric of each round that has it.
func (r *result) values(s *subject, f metric) (values []float64) {
	for _, round := range r.rounds[s] {
		if value, ok := round[f]; ok {
			values = append(values, value)
		}
	}
	return values
}

// cell returns the median of a metric as text. It says so if rounds are missing.
func (r *result) cell(s *subject, f metric) string {
	values := r.values(s, f)
	switch {
	case s.unavailable() != nil:
		return "skipped"
	case len(values) == 0:
		return "–"
	case r.failed && len(values) < *rounds:
		return fmt.Sprintf("%s (%d of %d rounds)", f.format(speed.Median(values)), len(values), *rounds)
	}
	return f.format(speed.Median(values))
}

const (
	met    = "met"
	missed = "**missed**"
	failed = "**failed**"
)

// verdict judges a line by its own rounds, so a peer that fails spoils no other peer's lines.
func (r *result) verdict(l line) string {
	ours, theirs := r.values(r.subject, l.metric), r.values(l.peer, l.metric)
	complete := func(values []float64) bool { return len(values) > 0 && (!r.failed || len(values) >= *rounds) }
	switch {
	case r.skipped != nil, l.peer.unavailable() != nil:
		return "skipped"
	case !complete(ours) || l.peer != nil && !complete(theirs):
		return failed
	case l.goal.met == nil:
		return ""
	case l.goal.met(ours, theirs):
		return met
	}
	return missed
}

// ratio divides Millrace's median by the peer's, if both are there.
func (r *result) ratio(l line) (quotient float64, ok bool) {
	ours, theirs := r.values(r.subject, l.metric), r.values(l.peer, l.metric)
	if len(ours) == 0 || len(theirs) == 0 || speed.Median(theirs) == 0 {
		return 0, false
	}
	return ratio(ours, theirs), true
}

// comparison returns the cells for a line's peer and ratio.
func (r *result) comparison(l line) (peer, quotient string) {
	if l.peer != nil {
		peer = l.peer.name + ": " + r.cell(l.peer, l.metric)
	}
	if value, ok := r.ratio(l); ok {
		quotient = number(value)
		if l.peer.isOtherBroker() && l.metric.better(1, value) {
			quotient = "**" + quotient + "**"
		}
	}
	return peer, quotient
}

// markdown returns the row's lines of the table.
func (r *result) markdown() (text string) {
	id, work := r.id, r.work
	for _, l := range r.lines {
		peer, quotient := r.comparison(l)
		goal := ""
		if l.goal.text != nil {
			goal = l.goal.text(l.metric) + ": "
		}
		text += "| " + strings.Join([]string{id, work, l.metric.name, r.cell(r.subject, l.metric), peer, quotient, goal + r.verdict(l)}, " | ") + " |\n"
		id = ""
		work = ""
	}
	return text
}

// table returns the results in the order of their ids, followed by the notes.
func table(results []*result) string {
	text := "| row | work | figure | Millrace | peer | ratio | goal |\n|---|---|---|---|---|---|---|\n"
	var remarks, stalls string
	for _, r := range slices.SortedStableFunc(slices.Values(results), func(a, b *result) int { return cmp.Compare(a.id, b.id) }) {
		text += r.markdown()
		if r.skipped != nil {
			remarks += fmt.Sprintf("\n%s was skipped, because %v.\n", r.id, r.skipped)
		} else if r.failed {
			remarks += fmt.Sprintf("\nA part of %s failed; the run's output says why.\n", r.id)
		}
		if len(r.notes) > 0 {
			stalls += fmt.Sprintf("- %s: %s.\n", r.id, strings.Join(r.notes, "; "))
		}
	}
	if stalls != "" {
		remarks += "\nThe machine stood still for a share of these rounds. Their tails say more about the machine than about the broker.\n\n" + stalls
	}
	return text + remarks
}

func profiles(results []*result) (text string) {
	for _, r := range results {
		if r.profile != "" {
			text += fmt.Sprintf("\nProfile of %s, %s:\n\n```\n%s```\n", r.id, r.work, r.profile)
		}
	}
	return text
}

func TestTable_judgesMedians(t *testing.T) {
	r := &result{
		row: row{id: "K1", work: "publish", subject: millrace1, lines: []line{
			{rate, rabbit1, ratioAtLeast(7)}, {cpu, nil, atMost(0.25)}, {rate, nats1, ratioAtLeast(1)}, {p50, rabbit1, noGoal},
		}},
		rounds: map[*subject][]measurements{
			millrace1: {{rate: 9e6, cpu: 0.1, p50: 3}, {rate: 3e6, cpu: 0.2}, {rate: 2e6, cpu: 0.9}},
			rabbit1:   {{rate: 5e5, cpu: 2, p50: 2}},
		},
	}
	want := "| K1 | publish | rate | 3M/s | RabbitMQ: 500k/s | 6 | ratio ≥ 7: **missed** |\n" +
		"|  |  | CPU per message | 0.2 µs |  |  | ≤ 0.25 µs: met |\n" +
		"|  |  | rate | 3M/s | NATS: – |  | ratio ≥ 1: **failed** |\n" +
		"|  |  | p50 | 3 ms | RabbitMQ: 2 ms | **1.5** |  |\n"
	if got := r.markdown(); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
}

func TestTable_keepsTheLinesOfThePeersThatDidNotFail(t *testing.T) {
	all := slices.Repeat([]measurements{{rate: 1}}, *rounds)
	r := &result{row: row{subject: millrace1}, failed: true, rounds: map[*subject][]measurements{millrace1: all, rabbit1: all, nats1: all[1:]}}
	for peer, want := range map[*subject]string{rabbit1: met, nats1: failed} {
		if got := r.verdict(line{rate, peer, ratioAtLeast(1)}); got != want {
			t.Errorf("the verdict beside %s is %s, want %s", peer.name, got, want)
		}
	}
}

func TestTable_skipsKafkaWithoutJava(t *testing.T) {
	t.Setenv("PATH", t.TempDir())
	r := &result{row: row{subject: millrace1, lines: []line{{rate, kafka1, noGoal}, {rate, rabbit1, noGoal}}}}
	if !slices.Equal(r.subjects(), []*subject{millrace1, rabbit1}) || r.verdict(r.lines[0]) != "skipped" {
		t.Errorf("the row is\n%s", r.markdown())
	}
}

func TestWithinNoise(t *testing.T) {
	theirs := []float64{100, 110, 90}
	if !withinNoise.met([]float64{80, 85, 91}, theirs) || withinNoise.met([]float64{80, 85, 89}, theirs) {
		t.Error("three rounds must miss the goal exactly if all are slower than all of the peer's")
	}
}
