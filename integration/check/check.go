// Package check judges whether the cluster kept its promises in a history.
//
// It has the checkers V1 to V32 of integration/INVARIANTS.md. They read only the history. A checker
// reports what no correct cluster could have done, so it gives the cluster the benefit of every
// doubt. It also counts what it has judged, and fails if that is nothing.
//
// Read the table of checkers first, and then stream.go, which indexes the history for them.
package check

import (
	"fmt"
	"slices"
	"time"

	"github.com/millrace/millrace/integration/history"
)

const (
	// tolerance multiplies every stated time limit, because the machine may be busy.
	tolerance = 5
	// findingsMax bounds the findings that one checker keeps.
	findingsMax = 5
	never       = time.Duration(1 << 62)
)

// checkers holds V1 to V32 in order. A checker judges either each stream or the whole history.
var checkers = []struct {
	claim, unit string
	stream      func(*resultBuilder, *stream)
	whole       func(*resultBuilder, *history.History)
}{
	{"no confirmed message is lost", "confirmed messages", noneLost, nil},
	{"every message was sent, and is unchanged", "delivered messages", noneInvented, nil},
	{"no refused message is stored", "refused messages", noneRefused, nil},
	{"no message is stored twice", "stored messages", noneDoubled, nil},
	{"a confirmed duplicate has an original", "repeated ids", duplicatesStored, nil},
	{"all readers see the same message at an offset", "repeated reads", readersAgree, nil},
	{"a publisher's messages keep their order", "stored messages", publisherOrder, nil},
	{"a message follows all that were confirmed before it was sent", "confirmed messages", realTimeOrder, nil},
	{"a subscription's offsets increase", "deliveries", offsetsIncrease, nil},
	{"a subscription skips no message", "deliveries", noneSkipped, nil},
	{"no delivered message is revoked", "delivered messages", noneRevoked, nil},
	{"the committed offset never falls or passes the end", "deliveries", committedOffsets, nil},
	{"one writer's stored offset stays within the window, and its commit has none", "queries", singleWriters, nil},
	{"a stored offset with several writers is linearizable", "queries", severalWriters, nil},
	{"a sequence lies between the confirmed and the sent ids", "queries", sequences, nil},
	{"creating and deleting streams is linearizable", "operations", nil, streamNames},
	{"the replicas are equal at the end", "replicas", replicasAgree, nil},
	{"tracking is equal on all replicas and in answers", "references", trackingAgrees, nil},
	{"compaction changes no chunk", "chunks of compacted streams", chunksUnchanged, nil},
	{"MANIFEST agrees with the files", "replicas", filesVerify, nil},
	{"retention is neither early nor late", "samples", retained, nil},
	{"an epoch has one leader", "epochs", oneLeader, nil},
	{"everything recovers after the last fault", "recoveries", nil, recovered},
	{"no node panics, exits or leaks", "samples and exits", nil, nodesSurvive},
	{"a group has one active consumer, and skips no message", "turns", groups, nil},
	{"publishers get confirms while a majority works", "waits", confirmsFlow, nil},
	{"status names a problem while a stream confirms nothing", "answers", statusTellsTheTruth, nil},
	{"a command deletes only what its dry run named", "dry runs", dryRunsTellAll, nil},
	{"a command leaves every confirmed message on a majority", "censuses", majorityHolds, nil},
	{"status names a stream whose publisher waits", "answers", statusNamesTheStream, nil},
	{"the operator's commands take effect during faults", "commands", nil, operatorWorked},
	{"every confirmed order reaches every sink that wants it", "invoices due", nil, ordersArrive},
}

// ofOperator are the checkers that a run without the operator leaves out.
var ofOperator = []string{"V28", "V29", "V31"}

// ofPipeline is the checker that a run without the pipeline leaves out.
const ofPipeline = "V32"

// All runs every checker that applies to the run.
func All(h *history.History) []history.CheckResult {
	return run(h, func(checker string) bool {
		if slices.Contains(ofOperator, checker) {
			return h.Run.Operator
		}
		return checker != ofPipeline || h.Run.Pipeline
	})
}

// Only runs the named checkers, such as V1.
func Only(h *history.History, names ...string) []history.CheckResult {
	return run(h, func(checker string) bool { return slices.Contains(names, checker) })
}

func run(h *history.History, wanted func(checker string) bool) (verdicts []history.CheckResult) {
	var streams []*stream
	for _, s := range h.Streams {
		streams = append(streams, indexStream(h, s))
	}
	for i, c := range checkers {
		v := &resultBuilder{CheckResult: history.CheckResult{Checker: fmt.Sprint("V", i+1), Claim: c.claim, Unit: c.unit}}
		if !wanted(v.Checker) {
			continue
		}
		if c.whole != nil {
			c.whole(v, h)
		} else {
			for _, s := range streams {
				v.prefix = "stream " + s.Name + ": "
				c.stream(v, s)
			}
		}
		if v.Judged == 0 && v.Found == 0 { // Found stays 0, because this is no violation
			v.Findings = []history.Finding{{Checker: v.Checker, Text: "the history has no " + c.unit + " to judge"}}
		}
		verdicts = append(verdicts, v.CheckResult)
	}
	return verdicts
}

type resultBuilder struct {
	history.CheckResult
	prefix string // of each finding's text
}

type ops = []*history.Op

// fail reports a violation at the end of the first operation. Later operations may be nil.
func (b *resultBuilder) fail(involved ops, format string, args ...any) *history.Finding {
	f := b.failAt(involved[0].End, format, args...)
	for _, op := range involved {
		if op != nil {
			f.Ops = append(f.Ops, *op)
		}
	}
	return f
}

func (b *resultBuilder) failAt(at time.Duration, format string, args ...any) *history.Finding {
	b.Found++
	if b.Found > findingsMax {
		return &history.Finding{}
	}
	b.Findings = append(b.Findings, history.Finding{Checker: b.Checker, At: at, Text: b.prefix + fmt.Sprintf(format, args...)})
	return &b.Findings[len(b.Findings)-1]
}

// groupBy splits a list by a key. The groups are in the order of their first elements.
func groupBy[T any, K comparable](list []T, key func(T) K) (groups [][]T) {
	places := map[K]int{}
	for _, item := range list {
		i, ok := places[key(item)]
		if !ok {
			i = len(groups)
			places[key(item)] = i
			groups = append(groups, nil)
		}
		groups[i] = append(groups[i], item)
	}
	return groups
}

func filter[T any](list []T, keep func(T) bool) (kept []T) {
	for _, item := range list {
		if keep(item) {
			kept = append(kept, item)
		}
	}
	return kept
}

func succeeded(op *history.Op) bool { return op.Result == history.OK }
