package hosting

import (
	"sync"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// queue holds the streams that wait to be reconciled. It also lets only one goroutine
// work on a stream at a time.
type queue struct {
	wake chan struct{} // capacity 1; signals that waiting has grown

	mu      sync.Mutex // guards all below
	waiting []chunk.Incarnation
	// busy holds the streams that are being worked on. True means that release must
	// queue the stream again.
	busy     map[chunk.Incarnation]bool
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
	q := &queue{wake: make(chan struct{}, 1), busy: map[chunk.Incarnation]bool{}, delays: map[chunk.Incarnation]time.Duration{}}
	q.released.L = &q.mu
	return q
}

func (q *queue) add(streams ...chunk.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, i := range streams {
		if q.isBusy(i) {
			q.busy[i] = true
			continue
		}
		q.waiting = append(q.waiting, i)
		wait.Signal(q.wake)
	}
}

func (q *queue) isBusy(i chunk.Incarnation) bool {
	_, ok := q.busy[i]
	return ok
}

func (q *queue) take() []chunk.Incarnation {
	q.mu.Lock()
	defer q.mu.Unlock()
	list := q.waiting
	q.waiting = nil
	return list
}

// tryAcquire returns false if the stream is busy. Its release then queues it again.
func (q *queue) tryAcquire(i chunk.Incarnation) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	taken := q.isBusy(i)
	q.busy[i] = taken
	return !taken
}

// acquire waits until the stream is free.
func (q *queue) acquire(i chunk.Incarnation) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.isBusy(i) {
		q.released.Wait()
	}
	q.busy[i] = false
}

func (q *queue) release(i chunk.Incarnation) {
	q.mu.Lock()
	again := q.busy[i]
	delete(q.busy, i)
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
