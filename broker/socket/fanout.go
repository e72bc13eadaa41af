package socket

import (
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file lets a commit wake many connections without delaying confirms.
//
// Waking 1,000 connections at once puts 1,000 goroutines ahead of the publisher's. Go also
// rarely polls the network while goroutines are runnable, so the next Publish waits too. A
// Waker therefore wakes the connections of a crowded stream a few at a time, with pauses.
// Commits that arrive while a connection waits share one wake-up, and so one write.
//
// Streams with few readers wake them at once. Readers behind the tail need no wake-up, so
// they are never slowed. A Waker does not know what a connection does when it wakes.

// directMax is the number of connections up to which a stream wakes them all at once.
const directMax = 32

// Waker wakes the connections of one node. Its zero value is ready.
type Waker struct {
	mu      sync.Mutex                          // guards the fields below
	crowds  map[chunk.Incarnation]*atomic.Int64 // the number of each stream's listeners
	queue   []*listener                         // holds each listener at most once
	running bool                                // a goroutine empties the queue
}

type listener struct {
	wake   func()
	queued atomic.Bool
}

// Watch registers a connection through watch, which is the Watch method of the stream's
// replica. At least one call of wake follows each commit. wake must not block, and it may be
// called once more after cancel.
func (w *Waker) Watch(stream chunk.Incarnation, watch func(func()) (cancel func()), wake func()) (cancel func()) {
	l := &listener{wake: wake}
	crowd := w.count(stream, 1)
	unwatch := watch(func() {
		switch {
		case l.queued.Load():
		case crowd.Load() <= directMax:
			wake()
		default:
			w.enqueue(l)
		}
	})
	return func() {
		unwatch()
		w.count(stream, -1)
	}
}

// Listeners returns how many connections wait for a stream's commits.
func (w *Waker) Listeners(stream chunk.Incarnation) int { return int(w.count(stream, 0).Load()) }

// count changes the number of a stream's listeners, and returns their counter.
func (w *Waker) count(stream chunk.Incarnation, change int64) *atomic.Int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.crowds == nil {
		w.crowds = map[chunk.Incarnation]*atomic.Int64{}
	}
	crowd := w.crowds[stream]
	if crowd == nil {
		crowd = new(atomic.Int64)
		w.crowds[stream] = crowd
	}
	if crowd.Add(change) == 0 {
		delete(w.crowds, stream)
	}
	return crowd
}

func (w *Waker) enqueue(l *listener) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !l.queued.Swap(true) {
		w.queue = append(w.queue, l)
	}
	if !w.running {
		w.running = true
		go w.run()
	}
}

// run wakes the queued listeners in order, and ends when none is left.
func (w *Waker) run() {
	var p pacer
	defer p.timer.Close()
	for round := w.take(nil); len(round) > 0; round = w.take(round) {
		for _, l := range round {
			p.wait()
			l.queued.Store(false) // first, so that a commit during wake queues it again
			l.wake()
		}
	}
}

// take swaps the queue with a finished round. If the queue is empty, run must end.
func (w *Waker) take(finished []*listener) (round []*listener) {
	clear(finished)
	w.mu.Lock()
	defer w.mu.Unlock()
	round = w.queue
	w.queue = finished[:0]
	w.running = len(round) > 0
	return round
}
