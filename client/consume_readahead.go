package client

import (
	"sync"
	"sync/atomic"
)

const (
	// callBytesMax ends the reading ahead of one ConsumeBatch (W1). It counts queued chunks, and open and running batches.
	// Nothing ever waits for it, so neither a hung handler nor a huge message can stop a partition.
	callBytesMax = 32 << 20
	// readAheadBytesMin is what a partition may read ahead even then, so that small messages still fill their batches.
	readAheadBytesMin = 256 << 10
)

// readAheadMessagesMax bounds a batcher's queue, which is allocated at once, whatever BatchOptions.Size says.
const readAheadMessagesMax = 10_000

// readAhead decides when a batcher's chunks return their credit, so that the next batch arrives while the handler runs.
//
// A credit buys one chunk, which may hold one message or a megabyte. So no fixed credit both fills a batch and bounds
// memory. Instead, credit returns at once until a full batch is queued, or the call's budget is spent.
// The queue thus holds at most that batch, and one more chunk for each credit.
type readAhead struct {
	messagesMax int
	callBytes   *atomic.Int64 // see callBytesMax

	mu                      sync.Mutex  // guards what follows
	chunks, messages, bytes int         // in the queue
	owed                    []*Consumer // the subscriptions of the newest chunks, whose credit is held back
}

// queued counts a chunk that is about to join the queue.
func (a *readAhead) queued(c received) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.chunks++
	a.messages += int(c.delivery.Header.Records)
	a.bytes += len(c.delivery.Data)
	a.callBytes.Add(int64(len(c.delivery.Data)))
	a.owed = append(a.owed, c.via)
	a.returnCredits()
}

// taken counts a chunk that has left the queue.
func (a *readAhead) taken(c received) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.chunks--
	a.messages -= int(c.delivery.Header.Records)
	a.bytes -= len(c.delivery.Data)
	a.callBytes.Add(-int64(len(c.delivery.Data)))
	a.returnCredits()
}

// overBudget reports whether a queue or batch of this size should stop growing.
func (a *readAhead) overBudget(bytes int) bool {
	return bytes >= readAheadBytesMin && a.callBytes.Load() >= callBytesMax
}

func (a *readAhead) returnCredits() {
	keep := 0
	if a.messages >= a.messagesMax || a.bytes >= batchBytesMax || a.overBudget(a.bytes) {
		keep = a.chunks
	}
	for ; len(a.owed) > keep; a.owed = a.owed[1:] {
		a.owed[0].returnCredit()
	}
}
