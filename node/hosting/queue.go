package hosting

import (
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// queue holds the streams that wait to be reconciled. It also lets only one goroutine
// work on a stream at a time.
type queue struct {
	wake chan struct{} // capacity 1; signals that waiting has grown

	mu      sync.Mutex // guards all below
	waiting []chunk.Incarnation
	// claimed holds the streams that are being worked on. True means that release must
	// queue the stream again.
	claimed  map[chunk.Incarnation]bool
	released sync.Cond
	delays   map[chunk.Incarnation]time.Duration // the last delay of each failing stream
}

// The delay before a retry doubles, so that a stream that needs an operator does not
// fill the log.
const (
	retryMin = time.Second
	retryMax = 16 * time.Second
)

func newQueue() *queue {
	q := &queue{wake: make(chan struct{}, 1), claimed: map[chunk.Incarnation]bool{}, delays: map[chunk.Incarnation]time.Duration{}}
	q.released.L = &q.mu
	return q
}

func (q *queue) add(streams ...chunk.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, i := range streams {
		if q.isClaimed(i) {
			q.claimed[i] = true
			continue
		}
		q.waiting = append(q.waiting, i)
		select {
		case q.wake <- struct{}{}:
		default:
		}
	}
}

func (q *queue) isClaimed(i chunk.Incarnation) bool {
	_, ok := q.claimed[i]
	return ok
}

func (q *queue) take() []chunk.Incarnation {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.waiting
	q.waiting = nil
	return list
}

// tryClaim returns false if the stream is claimed. Its release then queues it again.
func (q *queue) tryClaim(i chunk.Incarnation) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.isClaimed(i)
	q.claimed[i] = taken
	return !taken
}

// claim waits until the stream is free.
func (q *queue) claim(i chunk.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.isClaimed(i) {
		q.released.Wait()
	}
	q.claimed[i] = false
}

func (q *queue) release(i chunk.Incarnation) {
	q.mu.Lock()
	again := q.claimed[i]
	delete(q.claimed, i)
	q.released.Broadcast()
	q.mu.Unlock()
	if again {
		q.add(i)
	}
}

func (q *queue) retry(i chunk.Incarnation) {
	time.AfterFunc(q.nextDelay(i), func() { q.add(i) })
}

func (q *queue) nextDelay(i chunk.Incarnation) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.delays[i] = min(max(2*q.delays[i], retryMin), retryMax)
	return q.delays[i]
}

func (q *queue) resetDelay(i chunk.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.delays, i)
}
