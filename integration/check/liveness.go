package check

import (
	"regexp"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// The stated limits. The checkers multiply them by tolerance.
const (
	recoveryWithin   = 30 * time.Second
	confirmAfterKill = 3 * time.Second
	confirmAfterCut  = 10 * time.Second
)

// confirmBesideSickDisk holds as it is.
const confirmBesideSickDisk = 10 * time.Second

// recovered is V23.
func recovered(v *resultBuilder, h *history.History) {
	for _, r := range h.Recoveries {
		v.Judged++
		if r.Error != "" || r.End-r.Start > tolerance*recoveryWithin {
			v.failAt(r.End, "%s: not recovered after %v: %s", r.What, (r.End - r.Start).Round(time.Second), r.Error)
		}
	}
}

var crashed = regexp.MustCompile(`(?m)^(panic|fatal error): `)

// nodesSurvive is V24. A node leaks if it stays far above the peak of all nodes' first samples.
func nodesSurvive(v *resultBuilder, h *history.History) {
	const samples = 5
	for _, e := range h.Exits {
		v.Judged++
		if !e.Expected || crashed.MatchString(e.Log) {
			v.failAt(e.At, "node %s has ended: %s", e.Node, e.Log)
		}
	}
	nodes := groupBy(h.Usage, func(u *history.Usage) string { return u.Node })
	var early history.Usage
	for _, usage := range nodes {
		for _, u := range usage[:min(samples, len(usage))] {
			early.Resident = max(early.Resident, u.Resident)
			early.Descriptors = max(early.Descriptors, u.Descriptors)
		}
	}
	for _, usage := range nodes {
		high := 0
		for _, u := range usage {
			v.Judged++
			if u.Resident <= tolerance*early.Resident && u.Descriptors <= tolerance*early.Descriptors {
				high = 0
				continue
			}
			high++
			if high == samples {
				v.failAt(u.At, "node %s has grown from %d MiB and %d descriptors to %d MiB and %d",
					u.Node, early.Resident>>20, early.Descriptors, u.Resident>>20, u.Descriptors)
			}
		}
	}
}

// confirmsFlow is V26. It leaves out the official client, which adds pauses of its own. A wait that
// never ends is left to V23.
func confirmsFlow(v *resultBuilder, s *stream) {
	const step = 100 * time.Millisecond
	confirmed := filter(s.ops[history.Publish], func(op *history.Op) bool { return succeeded(op) && op.Node != "" })
	for _, confirms := range groupBy(confirmed, func(op *history.Op) string { return op.Client }) {
		for i, op := range confirms[1:] {
			v.Judged++
			last := confirms[i]
			limit := tolerance * confirmAfterKill
			meanwhile := s.faults.during(last.End, op.End)
			if slices.ContainsFunc(meanwhile, func(f *history.Fault) bool { return f.Effect == history.Impaired }) {
				limit = tolerance * confirmAfterCut
			}
			if len(meanwhile) == 1 && meanwhile[0].Lasting {
				limit = confirmBesideSickDisk
			}
			for since, at := last.End, last.End; op.End-since > limit; at += step {
				if !s.hasMajority(meanwhile.during(at, at+step), at) || s.pauses.lastEnd(at) == at {
					since = at + step
				} else if at-since > limit {
					v.fail(ops{op, last}, "%s got no confirm for over %v, although a majority worked", op.Client, limit)
					break
				}
			}
		}
	}
}
