package report

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// sampleGapMax is the longest time between two samples of a leader that are drawn as one bar.
const sampleGapMax = 2500 * time.Millisecond

// timeline holds the charts of a run. All coordinates are percentages.
type timeline struct {
	Length         time.Duration
	Confirmed      uint64
	Peak           uint64 // confirms per second
	Rate, P50, P99 string // SVG paths with one step for each second
	// Leaders has a row of bars for each stream, and Faults one for each kind.
	Leaders, Faults map[string][]bar
}

type bar struct {
	Start, End   time.Duration
	Label, Class string
}

func newTimeline(h *history.History) timeline {
	t := timeline{Leaders: leaders(h.Leaders), Faults: map[string][]bar{}}
	for _, f := range h.Faults {
		t.Faults[f.Kind] = append(t.Faults[f.Kind], bar{f.Start, f.End, strings.Join(f.Nodes, " "), string(f.Effect)})
		t.Length = max(t.Length, f.End)
	}
	for _, o := range h.Ops {
		t.Length = max(t.Length, o.End)
	}
	t.Length = t.Length.Truncate(time.Second) + time.Second
	t.plot(h.Ops)
	return t
}

// plot draws the rate and the latency of confirms. A second without confirms has no latency.
func (t *timeline) plot(ops []*history.Op) {
	counts := make([]uint64, t.Length/time.Second)
	waits := make([][]time.Duration, len(counts))
	for _, o := range ops {
		if second := o.End / time.Second; o.Kind == history.Publish && o.Result == history.OK {
			t.Confirmed += o.Count()
			counts[second] += o.Count()
			waits[second] = append(waits[second], o.End-o.Start)
		}
	}
	t.Peak = max(slices.Max(counts), 1)
	var rate, p50, p99 strings.Builder
	for second, w := range waits {
		from := t.X(time.Duration(second) * time.Second)
		to := t.X(time.Duration(second+1) * time.Second)
		fmt.Fprintf(&rate, "V%dH%g", 100-100*counts[second]/t.Peak, to)
		slices.Sort(w)
		if len(w) > 0 {
			fmt.Fprintf(&p50, "M%g %.0fH%g", from, latencyY(w[len(w)/2]), to)
			fmt.Fprintf(&p99, "M%g %.0fH%g", from, latencyY(w[len(w)*99/100]), to)
		}
	}
	t.Rate = rate.String()
	t.P50 = p50.String()
	t.P99 = p99.String()
}

// latencyY is a logarithmic scale from 10 s at the top to 0.1 ms at the bottom.
func latencyY(d time.Duration) float64 { return min(max(20-20*math.Log10(d.Seconds()), 0), 100) }

// X places a time between the start and the end of the run.
func (t timeline) X(at time.Duration) float64 {
	return math.Round(1e4*min(float64(at)/float64(t.Length), 1)) / 100
}

// Ticks returns up to ten round times for the axis.
func (t timeline) Ticks() (ticks []time.Duration) {
	step := (t.Length / 10).Truncate(10*time.Second) + 10*time.Second
	for at := time.Duration(0); at < t.Length-step/2; at += step {
		ticks = append(ticks, at)
	}
	return ticks
}

// leaders joins samples to bars. A node that still claims an older epoch is left out.
func leaders(samples []*history.Leader) map[string][]bar {
	rows := map[string][]bar{}
	epochs := map[string]uint64{}
	for _, s := range samples {
		stream := cmp.Or(s.Stream, "(metadata)")
		if s.Epoch < epochs[stream] {
			continue
		}
		row := rows[stream]
		if n := len(row); n == 0 || row[n-1].Label != s.Node || s.At-row[n-1].End > sampleGapMax {
			row = append(row, bar{Start: s.At, Label: s.Node, Class: s.Node})
		}
		row[len(row)-1].End = s.At
		rows[stream] = row
		epochs[stream] = s.Epoch
	}
	return rows
}
