package plan_test

import (
	"math/rand/v2"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/retention"
)

// Retention keeps the same messages with and without compaction.
func TestCompact_changesNoRetention(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 4))
		in := plan.RandomInput(r)
		policy := retention.Policy{BytesMax: 1 + r.Int64N(3_000_000)}
		firstKept := func() chunk.Offset {
			at := retention.Retain(&retention.RetainInput{Segments: in.Segments, Commit: in.Commit, Durable: in.Durable, Policy: policy})
			return in.Segments[at].BaseOffset
		}
		want := firstKept()
		for c := plan.Compact(in); c.Kind != plan.CompactNone; c = plan.Compact(in) {
			plan.CarryOut(in, c)
		}
		if got := firstKept(); got != want {
			t.Fatalf("seed %d: retention starts at offset %d after compaction, at %d without", seed, got, want)
		}
	}
}
