package peers

import (
	"fmt"
	"math"
	"slices"
	"strings"
)

// A figure is a measured quantity.
type figure struct{ name, unit string }

var (
	rate       = figure{"rate", "/s"}
	throughput = figure{"throughput", " MB/s"}
	cpu        = figure{"CPU per message", " µs"}
	busiestCPU = figure{"CPU per message, busiest node", " µs"}
	p50        = figure{"p50", " ms"}
	p99        = figure{"p99", " ms"}
	p999       = figure{"p99.9", " ms"}
	confirmP50 = figure{"confirm p50", " ms"}
	confirmP99 = figure{"confirm p99", " ms"}
	slowdown   = figure{"confirm p50 against no readers", " ×"}
	readersP50 = figure{"delivery p50", " ms"}
	queryP99   = figure{"query p99", " ms"}
	creation   = figure{"creating all, one by one", " s"}
	startTime  = figure{"start", " ms"}
	idleMemory = figure{"idle", " MB"}
	peakMemory = figure{"peak during P1", " MB"}
	keptMemory = figure{"a minute after a heavy load", " MB"}
)

// figures are the values of one round.
type figures map[figure]float64

// better reports whether a is a better value than b.
func (f figure) better(a, b float64) bool {
	if f == rate || f == throughput || f.unit == " %" {
		return a > b
	}
	return a < b
}

// format writes a value with three significant digits and its unit.
func (f figure) format(value float64) string {
	switch {
	case f == rate && value >= 1e6:
		return number(value/1e6) + "M" + f.unit
	case f == rate && value >= 1e3:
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

func (all figures) String() string {
	var parts []string
	for f, value := range all {
		parts = append(parts, f.name+" "+f.format(value))
	}
	slices.Sort(parts)
	return strings.Join(parts, "; ")
}

// A goal judges Millrace's value of a figure, perhaps against a peer's.
type goal struct {
	text func(figure) string
	met  func(ours, theirs, ratio float64) bool
}

var noGoal goal

func atMost(bound float64) goal {
	return goal{
		func(f figure) string { return "≤ " + f.format(bound) },
		func(ours, _, _ float64) bool { return ours <= bound },
	}
}

func exactly(value float64) goal {
	return goal{
		func(f figure) string { return f.format(value) },
		func(ours, _, _ float64) bool { return ours == value },
	}
}

func ratioAtLeast(bound float64) goal {
	return goal{
		func(figure) string { return "ratio ≥ " + number(bound) },
		func(_, _, ratio float64) bool { return ratio >= bound },
	}
}

func ratioAtMost(bound float64) goal {
	return goal{
		func(figure) string { return "ratio ≤ " + number(bound) },
		func(_, _, ratio float64) bool { return ratio <= bound },
	}
}

func excessAtMost(bound float64) goal {
	return goal{
		func(f figure) string { return "≤ peer + " + f.format(bound) },
		func(ours, theirs, _ float64) bool { return ours <= theirs+bound },
	}
}
