package replication

import (
	"sync"

	"github.com/millrace/millrace/internal/ring"
)

// Scheduler decides when a replica runs an iteration, which is one pass over the work in its
// inbox. The default uses Config.Workers goroutines. The simulator has its own, on
// a single goroutine.
type Scheduler interface {
	// Ready announces that a replica has work. The Scheduler must then call Iterate, one call
	// at a time, until it returns false. The replica is not announced again before that.
	// Ready itself must not call Iterate.
	Ready(r *Replica)
	// Close runs the remaining iterations and waits for them.
	Close()
}

// runQueue holds the replicas that have events and hands each to one worker at
// a time. It is first in, first out, so that a busy stream goes behind the
// others after each iteration.
type runQueue struct {
	mu      sync.Mutex // guards the fields below
	ready   sync.Cond
	waiting ring.Queue[runner]
	closed  bool
	done    sync.WaitGroup
}

// runner is the part of a Replica that the queue uses.
type runner interface {
	Iterate() (again bool)
}

func newRunQueue(workers int) *runQueue {
	q := &runQueue{}
	q.ready.L = &q.mu
	for range workers {
		q.done.Go(q.work)
	}
	return q
}

// Ready implements Scheduler.
func (q *runQueue) Ready(r *Replica) { q.push(r) }

// push queues a replica. The caller ensures that it is not already queued or running.
func (q *runQueue) push(r runner) {
	q.mu.Lock()
	q.waiting.Push(r)
	q.mu.Unlock()
	q.ready.Signal()
}

// pop waits for a replica; nil ends the worker.
func (q *runQueue) pop() runner {
	q.mu.Lock()
	defer q.mu.Unlock()
	for q.waiting.Len() == 0 {
		if q.closed {
			return nil
		}
		q.ready.Wait()
	}
	return q.waiting.Pop()
}

func (q *runQueue) work() {
	for r := q.pop(); r != nil; r = q.pop() {
		if r.Iterate() {
			q.push(r)
		}
	}
}

// Close implements Scheduler: the workers finish what is ready and end.
func (q *runQueue) Close() {
	q.mu.Lock()
	q.closed = true
	q.mu.Unlock()
	q.ready.Broadcast()
	q.done.Wait()
}
