package broker

import (
	"sync"

	"github.com/millrace/millrace/segstore/chunk"
)

// requeuesMax bounds the entries of consumers that never come back.
const requeuesMax = 10_000

// Requeues remembers the message that a consumer has requeued until its next connection, which gets it as
// redelivered. If that goes to another node, the consumer only retries once more.
type Requeues struct {
	mu      sync.Mutex
	offsets map[accessedName]chunk.Offset
}

// Requeues returns those of the node.
func (c *Client) Requeues() *Requeues { return &c.broker.requeues }

// Note replaces the consumer's entry.
func (r *Requeues) Note(stream chunk.Incarnation, consumerName string, offset chunk.Offset) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.offsets == nil || len(r.offsets) == requeuesMax {
		r.offsets = map[accessedName]chunk.Offset{}
	}
	r.offsets[accessedName{stream, consumerName}] = offset
}

// Take removes the consumer's entry.
func (r *Requeues) Take(stream chunk.Incarnation, consumerName string) (offset chunk.Offset, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	key := accessedName{stream, consumerName}
	offset, ok = r.offsets[key]
	delete(r.offsets, key)
	return offset, ok
}
