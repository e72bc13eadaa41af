package client

import "sync"

// readAheadMessagesMax bounds a batcher's queue, which is allocated at once, whatever BatchOptions.Size says.
const readAheadMessagesMax = 10_000

// readAhead decides when a batcher's chunks return their credit, so that the next batch arrives while the handler runs.
//
// A credit buys one chunk, which may hold one message or a megabyte. So no fixed credit both fills a batch and bounds
// memory. Instead, credit returns at once until a full batch is queued. The queue thus holds at most that
// batch, and one more chunk for each credit.
type readAhead struct {
	messagesMax int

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
	a.returnCredits()
}

func (a *readAhead) returnCredits() {
	keep := 0
	if a.messages >= a.messagesMax || a.bytes >= batchBytesMax {
		keep = a.chunks
	}
	for ; len(a.owed) > keep; a.owed = a.owed[1:] {
		a.owed[0].returnCredit()
	}
}
