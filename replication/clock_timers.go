package replication

import (
	"container/heap"
	"sync"
	"time"
)

// timerSet serves many deadlines with one timer of the Clock. It runs no timer while no
// deadline is set.
type timerSet struct {
	Clock Clock

	mu     sync.Mutex // guards the fields below, and at and index of each replicaTimer
	heap   timerHeap
	armed  time.Time // when the timer fires; zero without one
	stop   func() bool
	closed bool
}

// replicaTimer is one deadline. Fire is called with no lock held.
type replicaTimer struct {
	at    time.Time
	index int // position in the heap plus one, or 0 while not set
	Fire  func()
}

// Set makes t fire at the given time, unless it is already set to an earlier one. An owner
// that is woken early must set it again.
func (ts *timerSet) Set(t *replicaTimer, at time.Time) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	switch {
	case ts.closed || t.index > 0 && !at.Before(t.at):
		return
	case t.index > 0:
		t.at = at
		heap.Fix(&ts.heap, t.index-1)
	default:
		t.at = at
		heap.Push(&ts.heap, t)
	}
	ts.arm()
}

// Clear cancels t.
func (ts *timerSet) Clear(t *replicaTimer) {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	if t.index > 0 {
		heap.Remove(&ts.heap, t.index-1)
	}
}

// arm sets the Clock's timer to the earliest deadline.
func (ts *timerSet) arm() {
	if len(ts.heap) == 0 || ts.closed {
		return
	}
	first := ts.heap[0].at
	if !ts.armed.IsZero() && !first.Before(ts.armed) {
		return
	}
	if ts.stop != nil {
		ts.stop()
	}
	ts.armed = first
	ts.stop = ts.Clock.AfterFunc(max(first.Sub(ts.Clock.Now()), 0), ts.fire)
}

func (ts *timerSet) fire() {
	var due []*replicaTimer
	ts.mu.Lock()
	now := ts.Clock.Now()
	for len(ts.heap) > 0 && !ts.heap[0].at.After(now) {
		due = append(due, heap.Pop(&ts.heap).(*replicaTimer))
	}
	ts.armed = time.Time{}
	ts.arm()
	ts.mu.Unlock()
	for _, t := range due {
		t.Fire()
	}
}

// Close stops all deadlines for good.
func (ts *timerSet) Close() {
	ts.mu.Lock()
	defer ts.mu.Unlock()
	ts.closed = true
	if ts.stop != nil {
		ts.stop()
	}
}

// timerHeap orders deadlines by time.
type timerHeap []*replicaTimer

func (h timerHeap) Len() int           { return len(h) }
func (h timerHeap) Less(i, j int) bool { return h[i].at.Before(h[j].at) }
func (h timerHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].index = i + 1
	h[j].index = j + 1
}

func (h *timerHeap) Push(x any) {
	t := x.(*replicaTimer)
	*h = append(*h, t)
	t.index = len(*h)
}

func (h *timerHeap) Pop() any {
	last := len(*h) - 1
	t := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	t.index = 0
	return t
}
