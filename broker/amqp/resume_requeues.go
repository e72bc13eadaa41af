package amqp

import (
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

// requeuesMax bounds the entries of consumers that never come back.
const requeuesMax = 10_000

// requeues remembers the message that a consumer has requeued until its next connection, which gets it as
// redelivered. If that goes to another node, the consumer only retries once more.
type requeues struct {
	mu      sync.Mutex
	offsets map[requeueKey]chunk.Offset
}

type requeueKey struct {
	stream       chunk.Incarnation
	consumerName string
}

// note replaces the consumer's entry.
func (r *requeues) note(stream chunk.Incarnation, consumerName string, offset chunk.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offsets == nil || len(r.offsets) == requeuesMax {
		r.offsets = map[requeueKey]chunk.Offset{}
	}
	r.offsets[requeueKey{stream, consumerName}] = offset
}

// take removes the consumer's entry.
func (r *requeues) take(stream chunk.Incarnation, consumerName string) (offset chunk.Offset, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := requeueKey{stream, consumerName}
	offset, ok = r.offsets[key]
	delete(r.offsets, key)
	return offset, ok
}
