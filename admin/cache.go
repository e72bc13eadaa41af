package admin

import (
	"sync"
	"time"
)

// latest holds a value whose computation may block on the disk. A caller waits for a
// bounded time and then gets the previous value, so a hung disk can't hide its own alarm.
type latest[T any] struct {
	mu      sync.Mutex    // guards the fields below
	working chan struct{} // closed when the running computation ends; nil if none runs
	value   T
}

// get returns the result of compute, or the previous result after the timeout. At most one
// computation runs at a time.
func (l *latest[T]) get(timeout time.Duration, compute func() T) T {
	l.mu.Lock()
	working := l.working
	if working == nil {
		working = make(chan struct{})
		l.working = working
		go func() {
			next := compute()
			l.mu.Lock()
			defer l.mu.Unlock()
			l.value, l.working = next, nil
			close(working)
		}()
	}
	l.mu.Unlock()
	late := time.NewTimer(timeout)
	defer late.Stop()
	select {
	case <-working:
	case <-late.C:
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.value
}

// shared holds a large answer that is the same for all callers. Callers that arrive while
// it is being built, or soon after, get the same bytes. That bounds memory and processor
// time for any number of requests.
type shared struct {
	mu      sync.Mutex // guards current
	current *sharedAnswer
}

// sharedFor is how long the answer is reused. Scrapers come only every few seconds.
const sharedFor = time.Second

type sharedAnswer struct {
	done   chan struct{}
	answer []byte // valid once done is closed
}

// get returns the result of compute, or that of a recent caller's.
func (s *shared) get(compute func() []byte) []byte {
	s.mu.Lock()
	a := s.current
	if a != nil {
		s.mu.Unlock()
		<-a.done
		return a.answer
	}
	a = &sharedAnswer{done: make(chan struct{})}
	s.current = a
	s.mu.Unlock()
	defer func() {
		close(a.done)
		time.AfterFunc(sharedFor, func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.current = nil
		})
	}()
	a.answer = compute()
	return a.answer
}
