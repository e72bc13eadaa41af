package kafka

import (
	"cmp"
	"slices"
	"sync"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Until all nodes run release 0.10, the leader takes any batch below a producer's last sequence for a resent one. But some
// clients use sequences again for new records, as franz-go does after PurgeTopicsFromProducing. Those records would be
// acknowledged and dropped. So, like Kafka, a node remembers each producer's last batches. A resent batch must be one of
// them, and then gets its original offset. Any other is refused, and its client goes on under a new epoch.
//
// That memory is not replicated. A node that has not seen the batches trusts the client.

const (
	// recentMax is the most batches that an idempotent producer may have in flight.
	recentMax = 5
	// rememberedMin is how many other producers must be declared on a node before it forgets a disconnected one.
	// It keeps at most twice as many, which take about 6 MB.
	rememberedMin = 8192
)

// sequenceRange is the widened sequences of one batch.
type sequenceRange struct{ first, end uint64 }

type recentBatch struct {
	sequenceRange
	base int64 // or unknownBase
}

// recentBatches are the last batches of one producer that were confirmed through this node.
type recentBatches struct {
	mu      sync.Mutex
	batches []recentBatch // in the order of their sequences
}

// contradict reports whether a batch whose first sequence is taken can't be a resent one.
func (r *recentBatches) contradict(sent sequenceRange) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, b := range r.batches {
		if sent.first < b.end && b.first < sent.end {
			return sent != b.sequenceRange
		}
	}
	return len(r.batches) == recentMax && sent.first < r.batches[0].first
}

// confirm notes a batch, whose base is unknownBase if it had duplicates. It returns the base to tell the client.
func (r *recentBatches) confirm(sent sequenceRange, base int64) int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	switch later := slices.IndexFunc(r.batches, func(b recentBatch) bool { return b.end > sent.first }); {
	case later < 0:
	case base != unknownBase: // the leader has forgotten the producer, and stored these sequences anew
		r.batches = r.batches[:later]
	case r.batches[later].sequenceRange == sent:
		return r.batches[later].base
	default:
		return unknownBase
	}
	if len(r.batches) == recentMax {
		r.batches = slices.Delete(r.batches, 0, 1)
	}
	r.batches = append(r.batches, recentBatch{sequenceRange: sent, base: base})
	return base
}

// recentProducers keeps the recentBatches of a node's producers while they reconnect. The zero value is ready.
type recentProducers struct {
	mu           sync.Mutex
	newer, older map[recentKey]*recentBatches
}

// recentKey includes the timeline, because a recovery may lose batches and give their offsets to others.
type recentKey struct {
	stream   chunk.Incarnation
	timeline int64
	name     string
}

func (r *recentProducers) of(stream *catalog.Stream, publisherName string) *recentBatches {
	key := recentKey{stream: stream.Incarnation, timeline: stream.Timeline().ID, name: publisherName}
	r.mu.Lock()
	defer r.mu.Unlock()
	batches := cmp.Or(r.newer[key], r.older[key], new(recentBatches))
	if r.newer == nil || len(r.newer) == rememberedMin {
		r.older = r.newer
		r.newer = map[recentKey]*recentBatches{}
	}
	r.newer[key] = batches
	return batches
}
