package socket

import (
	"testing"
	"time"
)

// replica calls its watchers at each commit.
type replica []func()

func (r *replica) watch(call func()) (cancel func()) {
	i := len(*r)
	*r = append(*r, call)
	return func() { (*r)[i] = func() {} }
}

func (r *replica) commit() {
	for _, call := range *r {
		call()
	}
}

func TestWaker_wakesFewReadersAtOnce(t *testing.T) {
	var w Waker
	var small, crowded replica
	woken := 0
	for range directMax {
		w.Watch(1, small.watch, func() { woken++ })
	}
	for range 1000 {
		w.Watch(2, crowded.watch, func() {})
		cancel := w.Watch(1, small.watch, func() {})
		cancel()
	}
	crowded.commit()
	small.commit()
	if woken != directMax {
		t.Errorf("%d of %d readers were woken during the commit", woken, directMax)
	}
}

// The first reader's wake-up is held while more commits arrive. It needs a second one, and
// the others need one for all commits.
func TestWaker_commitsDoNotWaitForACrowd(t *testing.T) {
	const readers = 1000
	var w Waker
	var r replica
	woken, held := make(chan int), make(chan struct{})
	for i := range readers {
		w.Watch(1, r.watch, func() { woken <- i; <-held })
	}
	want := func(reader int) {
		t.Helper()
		select {
		case got := <-woken:
			if got != reader {
				t.Fatalf("reader %d was woken, want %d", got, reader)
			}
		case <-time.After(time.Minute):
			t.Fatalf("reader %d was not woken", reader)
		}
	}
	r.commit()
	want(0)
	for range 10 {
		r.commit()
	}
	close(held)
	for i := range readers {
		want((i + 1) % readers)
	}
	r[7]()
	want(7) // no other wake-up was left in the queue
}
