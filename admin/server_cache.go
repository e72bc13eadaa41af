package admin

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

// backgroundValue holds a value whose computation may block on the disk. A caller waits for a
// bounded time and then gets the previous value, so a hung disk can't hide its own alarm.
type backgroundValue[T any] struct {
	mu      sync.Mutex    // guards the fields below
	working chan struct{} // closed when the running computation ends; nil if none runs
	value   T
}

// get returns the result of compute, or the previous result after the timeout. At most one
// computation runs at a time.
func (l *backgroundValue[T]) get(timeout time.Duration, compute func() T) T {
	l.mu.Lock()
	working := l.working
	if working == nil {
		working = make(chan struct{})
		l.working = working
		go func() {
			next := compute()
			l.mu.Lock()
			defer l.mu.Unlock()
			l.value = next
			l.working = nil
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

// sharedValue holds a large value that is the same for all callers. Callers that arrive while it
// is being computed, or soon after, get the same one. That bounds memory and processor time
// for any number of requests.
type sharedValue[T any] struct {
	computing wait.Mutex // lets one caller compute for all, and guards made
	made      time.Time
	value     atomic.Pointer[T]
}

// sharedFor is how long the value is reused. Scrapers come only every few seconds.
const sharedFor = time.Second

// refresh computes the value, unless a recent caller has done so.
func (s *sharedValue[T]) refresh(compute func() T) {
	s.computing.Lock()
	defer s.computing.Unlock()
	if time.Since(s.made) >= sharedFor {
		s.value.Store(new(compute()))
		s.made = time.Now()
	}
}

// newest returns the value without waiting. Call refresh first.
func (s *sharedValue[T]) newest() T { return *s.value.Load() }
