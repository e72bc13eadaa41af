package replication

import (
	"sync/atomic"
	"testing"
)

// countingRunner checks that it is at one worker at a time.
type countingRunner struct {
	t            *testing.T
	inside       atomic.Int32
	left         atomic.Int32
	done         chan struct{}
	perIteration func()
}

func (r *countingRunner) Iterate() bool {
	if r.inside.Add(1) != 1 {
		r.t.Error("two iterations of one replica at once")
	}
	if r.perIteration != nil {
		r.perIteration()
	}
	more := r.left.Add(-1) > 0
	if !more {
		close(r.done)
	}
	r.inside.Add(-1)
	return more
}

func TestRunQueue_runsEachReplicaUntilItIsDone(t *testing.T) {
	q := newRunQueue(4)
	var runners []*countingRunner
	for i := range 100 {
		r := &countingRunner{t: t, done: make(chan struct{})}
		r.left.Store(int32(1 + i))
		runners = append(runners, r)
		q.push(r)
	}
	for _, r := range runners {
		<-r.done
	}
	q.Close()
}

func TestRunQueue_busyReplicaGoesBehindTheOthers(t *testing.T) {
	q := newRunQueue(1)
	var order []string
	a := &countingRunner{t: t, done: make(chan struct{}), perIteration: func() { order = append(order, "a") }}
	b := &countingRunner{t: t, done: make(chan struct{}), perIteration: func() { order = append(order, "b") }}
	a.left.Store(3)
	b.left.Store(1)
	gate := &countingRunner{t: t, done: make(chan struct{}), perIteration: func() { q.push(a); q.push(b) }}
	gate.left.Store(1)
	q.push(gate)
	<-a.done
	<-b.done
	q.Close()
	if got := len(order); got != 4 || order[1] != "b" {
		t.Fatalf("iterations %q", order)
	}
}
