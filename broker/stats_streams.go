package broker

import (
	"iter"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
)

// streamDeliveries counts the messages that this node has sent to each stream's consumers.
type streamDeliveries struct {
	counts sync.Map // of *atomic.Uint64, by chunk.Incarnation
}

func (d *streamDeliveries) add(stream chunk.Incarnation, messages uint64) {
	count, ok := d.counts.Load(stream)
	if !ok {
		count, _ = d.counts.LoadOrStore(stream, new(atomic.Uint64))
	}
	count.(*atomic.Uint64).Add(messages)
}

func (d *streamDeliveries) forget(stream chunk.Incarnation) { d.counts.Delete(stream) }

// Delivered yields the number of messages that this node has sent to each stream's consumers since its start.
func (b *Broker) Delivered() iter.Seq2[chunk.Incarnation, uint64] {
	return func(yield func(chunk.Incarnation, uint64) bool) {
		b.stats.byStream.counts.Range(func(stream, count any) bool {
			return yield(stream.(chunk.Incarnation), count.(*atomic.Uint64).Load())
		})
	}
}
