package check

import (
	"iter"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/history"
)

const (
	// silenceMax is how long status may say nothing about a wait. It holds without the tolerance.
	silenceMax = 15 * time.Second
	// answersApartMax: a node that answers less often has not been silent about anything.
	answersApartMax = 3 * time.Second
)

// statusTellsTheTruth is V27.
func statusTellsTheTruth(v *resultBuilder, s *stream) {
	v.Judged += len(s.statuses)
	anyProblem := func(a *history.Status) bool { return len(a.Problems) > 0 }
	for a := range s.untold(s.silentSince(), anyProblem) {
		v.failAt(a.At, "it confirmed nothing for %v, and %s said that all is well", silenceMax, a.Node)
	}
}

// statusNamesTheStream is V30. A node that is not ready may know nothing about the stream, unless
// the publisher waits on that very node.
func statusNamesTheStream(v *resultBuilder, s *stream) {
	v.Judged += len(s.statuses)
	name := regexp.MustCompile(`(^|[ "/])` + regexp.QuoteMeta(s.Name) + `($|[ ",:;)])`)
	names := func(a *history.Status) bool {
		return slices.Contains(a.Blocked, s.Name) || slices.ContainsFunc(a.Problems, name.MatchString)
	}
	namesOrUnready := func(a *history.Status) bool {
		return names(a) || slices.ContainsFunc(a.Problems, func(text string) bool { return strings.HasPrefix(text, a.Node+" is not ready") })
	}
	for a := range s.untold(s.silentSince(), namesOrUnready) {
		v.failAt(a.At, "it confirmed nothing for %v, and %s did not name it among %q", silenceMax, a.Node, a.Problems)
	}
	for _, op := range filter(s.ops[history.Publish], func(op *history.Op) bool { return op.End-op.Start >= silenceMax }) {
		waitingSince := func(a *history.Status) time.Duration {
			if a.Node != op.Node || a.At > op.End {
				return never
			}
			return op.Start
		}
		for a := range s.untold(waitingSince, names) {
			f := v.failAt(a.At, "%s waited on %s for %v, and that node did not name the stream among %q", op.Client, a.Node, silenceMax, a.Problems)
			f.Ops = []history.Op{*op}
		}
	}
}

// silentSince returns a function that tells since when the stream had confirmed nothing at the time
// of an answer. A silence that never ends counts up to the end of the last fault.
func (s *stream) silentSince() func(*history.Status) time.Duration {
	var horizon time.Duration
	for _, f := range s.faults {
		horizon = max(horizon, f.End)
	}
	var confirms []time.Duration
	for _, op := range filter(s.ops[history.Publish], succeeded) {
		confirms = append(confirms, op.End)
	}
	slices.Sort(confirms)
	return func(a *history.Status) time.Duration {
		next, _ := slices.BinarySearch(confirms, a.At+1)
		if next == 0 || next == len(confirms) && a.At > horizon {
			return never // the publishers have not begun, or have ended
		}
		return max(confirms[next-1], s.pauses.lastEnd(a.At))
	}
}

// untold yields each node's first answer that ends silenceMax of a wait, if none of the node's
// answers in that time tells of it.
func (s *stream) untold(waitingSince func(*history.Status) time.Duration, tells func(*history.Status) bool) iter.Seq[*history.Status] {
	return func(yield func(*history.Status) bool) {
		for _, answers := range groupBy(s.statuses, func(a *history.Status) string { return a.Node }) {
			untoldSince := never
			for i, a := range answers {
				switch {
				case tells(a):
					untoldSince = never
				case untoldSince == never || a.At-answers[i-1].At > answersApartMax:
					untoldSince = a.At
				}
				if a.At-max(untoldSince, waitingSince(a)) < silenceMax {
					continue
				}
				if !yield(a) {
					return
				}
				break
			}
		}
	}
}
