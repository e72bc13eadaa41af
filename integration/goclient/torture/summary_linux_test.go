package torture

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/check"
	"github.com/millrace/millrace/integration/goclient/torture/faults"
	"github.com/millrace/millrace/integration/goclient/torture/report"
	"github.com/millrace/millrace/integration/goclient/torture/workload"
	"github.com/millrace/millrace/integration/history"
)

// judge checks the history in a folder, writes the report, and prints a summary. It returns an error
// unless the run has passed. violated omits the checkers that failed for lack of anything to judge.
func judge(dir string) (passed string, violated []string, err error) {
	h, err := history.Read(dir)
	if err != nil {
		return "", nil, err
	}
	verdicts := check.All(h)
	if _, err := os.Stat(filepath.Join(dir, completeFile)); err != nil {
		finding := history.Finding{Checker: "run", Text: "the run ended early; see " + filepath.Join(dir, outputFile)}
		verdicts = append(verdicts, history.CheckResult{Checker: "run", Claim: "the run reaches its end", Unit: "runs", Found: 1, Findings: []history.Finding{finding}})
	}
	if h.Run.Bucket && historyMessages(h, anyOp) == 0 {
		finding := history.Finding{Checker: "bucket", Text: "no consumer got a message that had left the disks"}
		verdicts = append(verdicts, history.CheckResult{Checker: "bucket", Claim: "the run reads from the bucket", Unit: "runs", Findings: []history.Finding{finding}})
	}
	packed := countPacked(h)
	if packed != nil {
		verdicts = append(verdicts, packed.verdict(h))
	}
	if len(h.Tables) > 0 {
		verdicts = append(verdicts, judgeTables(h))
	}
	var failed, causes []string
	for _, v := range verdicts {
		result := "ok"
		if len(v.Findings) > 0 {
			result = "FAILED"
			failed = append(failed, v.Checker)
			causes = append(causes, describe(h, v.Findings[0]))
			if v.Found > 0 {
				violated = append(violated, v.Checker)
			}
		}
		fmt.Printf("%-3s %-6s %s (%d %s)\n", v.Checker, result, v.Claim, v.Judged, v.Unit)
		for _, f := range v.Findings {
			fmt.Printf("           at %.1f s: %s\n", f.At.Seconds(), f.Text)
		}
	}
	if len(h.Run.Skipped) > 0 {
		fmt.Println("Skipped faults:", strings.Join(h.Run.Skipped, ", "))
	}
	if h.Run.Defect == "" {
		fmt.Printf("FIGURE torture: seed %d, %d nodes, %s; %s\n", h.Run.Seed, len(h.Run.Nodes), confirms(h), faultCounts(h))
	}
	if stream, amqp := relayedMessages(h); h.Run.Defect == "" && stream+amqp > 0 {
		fmt.Printf("FIGURE relay: seed %d, nodes without a replica delivered %d messages over the stream protocol and %d over AMQP\n", h.Run.Seed, stream, amqp)
	}
	if h.Run.Bucket {
		fmt.Printf("FIGURE bucket: seed %d, consumers got %d messages that had left the disks\n", h.Run.Seed, historyMessages(h, anyOp))
	}
	if records, withOffset := kafkaRecords(h); records > 0 {
		fmt.Printf("FIGURE Kafka: seed %d, %d records were acknowledged, %d of them without an offset, and %d commits\n",
			h.Run.Seed, records, records-withOffset, kafkaCommits(h))
	}
	if packed != nil && h.Run.Defect == "" {
		fmt.Printf("FIGURE packing: seed %d, %s\n", h.Run.Seed, packed.describe(h))
	}
	if h.Run.Pipeline {
		fmt.Printf("FIGURE pipeline: seed %d, %s\n", h.Run.Seed, check.Pipeline(h.Steps))
	}
	if h.Run.Operator {
		printCommands(h)
	}
	page := filepath.Join(dir, "report.html")
	if err := report.Write(page, h, verdicts); err != nil {
		return "", nil, err
	}
	if len(failed) > 0 {
		return "", violated, fmt.Errorf("seed %d: %s; see %s\n%s", h.Run.Seed, strings.Join(failed, ", "), page, strings.Join(causes, "\n"))
	}
	return fmt.Sprintf("seed %d: %d checkers found nothing; see %s", h.Run.Seed, len(verdicts), page), nil, nil
}

// describe names a finding and the last fault before it. It ends the output of a failed run, which
// may be all that a CI system keeps.
func describe(h *history.History, f history.Finding) string {
	text := fmt.Sprintf("%s at %.1f s: %s", f.Checker, f.At.Seconds(), f.Text)
	for _, fault := range slices.Backward(h.Faults) {
		if fault.Start <= f.At {
			return fmt.Sprintf("%s (after %s of %s at %.1f s)", text, fault.Kind, strings.Join(fault.Nodes, ","), fault.Start.Seconds())
		}
	}
	return text
}

func anyOp(*history.Op) bool { return true }

// historyMessages counts the delivered messages that the stream's leader had dropped from its disk before.
func historyMessages(h *history.History, counts func(*history.Op) bool) (count uint64) {
	samples := map[string][]*history.Leader{}
	for _, l := range h.Leaders {
		samples[l.Stream] = append(samples[l.Stream], l)
	}
	for _, op := range h.Ops {
		list := samples[op.Stream]
		later, _ := slices.BinarySearchFunc(list, op.Start, func(l *history.Leader, at time.Duration) int { return cmp.Compare(l.At, at) })
		if op.Kind == history.Deliver && counts(op) && later > 0 && op.Offset >= list[later-1].First && op.Offset < list[later-1].First+list[later-1].InBucket {
			count += op.Count()
		}
	}
	return count
}

// kafkaRecords counts the acknowledged records of Kafka's producers.
func kafkaRecords(h *history.History) (all, withOffset uint64) {
	for _, op := range h.Ops {
		isKafka := op.Stream == workload.KafkaStream || op.Stream == workload.PackedStream
		if isKafka && op.Kind == history.Publish && op.Result == history.OK {
			all++
			withOffset += min(op.Value, 1)
		}
	}
	return all, withOffset
}

// kafkaCommits counts the acknowledged commits of Kafka's groups.
func kafkaCommits(h *history.History) (count int) {
	for _, op := range h.Ops {
		if op.Kind == history.Commit && op.Result == history.OK {
			count++
		}
	}
	return count
}

func printCommands(h *history.History) {
	tallies := h.Tallies()
	fmt.Printf("%-18s %5s %8s %8s %12s\n", "command", "ran", "refused", "unknown", "took effect")
	for _, t := range tallies[:len(tallies)-1] {
		fmt.Printf("%-18s %5d %8d %8d %12d\n", t.Name, t.Ran, t.Refused, t.Unknown, t.Changed)
	}
	sum := tallies[len(tallies)-1]
	fmt.Printf("FIGURE operator: seed %d, %d commands ran, %d were refused, %d had an unknown result, %d took effect\n",
		h.Run.Seed, sum.Ran, sum.Refused, sum.Unknown, sum.Changed)
}

// confirms counts the confirmed messages, and finds the longest time in which a stream confirmed
// none. The second gap ignores those in which the faults may have left no majority.
func confirms(h *history.History) string {
	var count uint64
	var end, longest, withMajority time.Duration
	last := map[string]time.Duration{}
	for _, op := range slices.SortedFunc(slices.Values(h.Ops), func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) }) {
		if op.Kind != history.Publish || op.Result != history.OK {
			continue
		}
		gap := op.End - cmp.Or(last[op.Stream], op.End)
		if slices.ContainsFunc(h.Streams, func(s *history.Stream) bool { return s.Name == op.Stream && s.Operated }) {
			gap = 0 // it may rest, be deleted, or have one replica
		}
		if gap > withMajority && 2*faultyNodes(h, op.End-gap, op.End) < len(h.Run.Nodes) {
			withMajority = gap
		}
		count += op.Count()
		longest = max(longest, gap)
		last[op.Stream] = op.End
		end = op.End
	}
	return fmt.Sprintf("%.0f s, %d confirmed messages, longest gap %.1f s (%.1f s with a healthy majority)",
		end.Seconds(), count, longest.Seconds(), withMajority.Seconds())
}

// relayedMessages counts the messages from nodes that the stream's leader did not list as replicas then.
func relayedMessages(h *history.History) (stream, amqp uint64) {
	replicas, leaders := map[string][]string{}, h.Leaders
	for _, op := range h.Ops {
		for ; len(leaders) > 0 && leaders[0].At <= op.End; leaders = leaders[1:] {
			replicas[leaders[0].Stream] = leaders[0].Replicas
		}
		switch {
		case op.Kind != history.Deliver, op.Node == "", replicas[op.Stream] == nil, slices.Contains(replicas[op.Stream], op.Node):
		case op.Chunk.Records > 0:
			stream += op.Count()
		default:
			amqp += op.Count()
		}
	}
	return stream, amqp
}

func faultyNodes(h *history.History, from, to time.Duration) int {
	var nodes []string
	for _, f := range h.Faults {
		if f.Start < to && from < f.End && (f.Effect == history.Down || f.Effect == history.Impaired) {
			nodes = append(nodes, f.Nodes...)
		}
	}
	slices.Sort(nodes)
	return len(slices.Compact(nodes))
}

func faultCounts(h *history.History) string {
	total, counts := 0, map[string]int{}
	for _, f := range h.Faults {
		if f.Kind != faults.NoEffect {
			total++
			counts[f.Kind]++
		}
	}
	var parts []string
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		parts = append(parts, fmt.Sprint(kind, " ", counts[kind]))
	}
	return fmt.Sprintf("%d faults: %s", total, strings.Join(parts, ", "))
}
