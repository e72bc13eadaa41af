package peers

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/integration/speed"
)

// A metric is a measured quantity.
type metric struct{ name, unit string }

var (
	rate         = metric{"rate", "/s"}
	written      = metric{"written by all nodes", " MB/s"}
	cpu          = metric{"CPU per message", " µs"}
	clientCPU    = metric{"the client's CPU per message", " µs"}
	segments     = metric{"TCP segments per message", ""}
	p50          = metric{"p50", " ms"}
	p99          = metric{"p99", " ms"}
	p999         = metric{"p99.9", " ms"}
	confirmP50   = metric{"confirm p50", " ms"}
	confirmP99   = metric{"confirm p99", " ms"}
	confirmP999  = metric{"confirm p99.9", " ms"}
	confirmMax   = metric{"slowest confirm", " ms"}
	steadyP999   = metric{"the same without the machine's stalls", " ms"}
	goalP999     = metric{"confirm p99.9, between checkpoints for the release", " ms"}
	lessSyncs    = metric{"confirm p50, less 1.5 syncs for Millrace", " ms"}
	slowdown     = metric{"confirm p50 against no consumers", " ×"}
	readersP50   = metric{"delivery p50", " ms"}
	messagesLeft = metric{"messages left", " %"}
	startTime    = metric{"start", " ms"}
	startCPU     = metric{"CPU of the start", " ms"}
	idleMemory   = metric{"idle", " MB"}
	peakMemory   = metric{"peak while publishing 100 B", " MB"}
)

// measurements are the values of one round.
type measurements map[metric]float64

// better reports whether a is a better value than b.
func (f metric) better(a, b float64) bool {
	if f.unit == rate.unit || f.unit == written.unit || f.unit == messagesLeft.unit {
		return a > b
	}
	return a < b
}

// format writes a value with three significant digits and its unit.
func (f metric) format(value float64) string {
	switch {
	case f.unit == rate.unit && value >= 1e6:
		return number(value/1e6) + "M" + f.unit
	case f.unit == rate.unit && value >= 1e3:
		return number(value/1e3) + "k" + f.unit
	}
	return number(value) + f.unit
}

func number(value float64) string {
	if math.Abs(value) >= 100 {
		return fmt.Sprintf("%.0f", value)
	}
	return fmt.Sprintf("%.3g", value)
}

func (all measurements) String() string {
	var parts []string
	for f, value := range all {
		parts = append(parts, f.name+" "+f.format(value))
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// A goal judges Millrace's rounds of a metric, perhaps against a peer's.
type goal struct {
	text func(metric) string
	met  func(ours, theirs []float64) bool
}

var noGoal goal

func atMost(bound float64) goal {
	return goal{
		func(f metric) string { return "≤ " + f.format(bound) },
		func(ours, _ []float64) bool { return speed.Median(ours) <= bound },
	}
}

func atLeast(bound float64) goal {
	return goal{
		func(f metric) string { return "≥ " + f.format(bound) },
		func(ours, _ []float64) bool { return speed.Median(ours) >= bound },
	}
}

func ratio(ours, theirs []float64) float64 { return speed.Median(ours) / speed.Median(theirs) }

func ratioAtLeast(bound float64) goal {
	return goal{
		func(metric) string { return "ratio ≥ " + number(bound) },
		func(ours, theirs []float64) bool { return ratio(ours, theirs) >= bound },
	}
}

func ratioAtMost(bound float64) goal {
	return goal{
		func(metric) string { return "ratio ≤ " + number(bound) },
		func(ours, theirs []float64) bool { return ratio(ours, theirs) <= bound },
	}
}

// withinNoise is missed if the upper quartile of our rates lies below the peer's lower one. With
// three rounds, that means that every round of ours was slower than every one of the peer.
var withinNoise = goal{
	func(metric) string { return "as fast, within the noise" },
	func(ours, theirs []float64) bool { return speed.Quantile(ours, 0.75) >= speed.Quantile(theirs, 0.25) },
}
