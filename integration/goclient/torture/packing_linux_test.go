package torture

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/integration/goclient/torture/workload"
	"github.com/millrace/millrace/integration/history"
)

// packedCounts shows that a run has tested packing. The checkers can't, because clients see the same messages without it.
type packedCounts struct {
	onDisks, inBucket int // chunks
	withoutSetting    int // chunks of other streams
	// These are the stream's messages that had left the disks when a reader got them.
	toKafkaPort, toStreamPort uint64
}

// countPacked returns nil if no stream packs.
func countPacked(h *history.History) *packedCounts {
	if !slices.ContainsFunc(h.Streams, func(s *history.Stream) bool { return s.Packs }) {
		return nil
	}
	c := new(packedCounts)
	for _, r := range h.Replicas {
		if r.Stream == workload.PackedStream {
			c.onDisks += r.PackedChunks
		} else {
			c.withoutSetting += r.PackedChunks
		}
	}
	for _, p := range h.Parts {
		c.inBucket += p.PackedChunks
	}
	c.toKafkaPort = historyMessages(h, func(op *history.Op) bool { return strings.HasPrefix(op.Client, workload.KafkaReplayer) })
	c.toStreamPort = historyMessages(h, func(op *history.Op) bool { return op.Stream == workload.PackedStream }) - c.toKafkaPort
	return c
}

func (c *packedCounts) verdict(h *history.History) history.CheckResult {
	result := history.CheckResult{Checker: "packing", Claim: "only the stream with the setting packs", Unit: "chunks", Judged: c.onDisks + c.inBucket}
	demand := func(holds bool, text string) {
		if !holds {
			result.Findings = append(result.Findings, history.Finding{Checker: result.Checker, Text: text})
		}
	}
	demand(c.withoutSetting == 0, "a stream without the setting has packed chunks")
	if h.Run.Bucket {
		demand(c.inBucket > 0, "the bucket has no packed chunk")
		demand(c.toKafkaPort > 0 && c.toStreamPort > 0, "a port has read nothing of the packed stream from the bucket")
	} else {
		demand(c.onDisks > 0, "no replica has a packed chunk")
	}
	return result
}

func (c *packedCounts) describe(h *history.History) string {
	text := fmt.Sprintf("the replicas have %d packed chunks together", c.onDisks)
	if h.Run.Bucket {
		text += fmt.Sprintf(", and the bucket's parts %d; from there, the Kafka port gave %d records and the stream port %d", c.inBucket, c.toKafkaPort, c.toStreamPort)
	}
	return text
}
