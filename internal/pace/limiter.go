package pace

import (
	"sync"
	"time"
)

// Limiter lets an event pass, and then none for a while. The zero value is ready, and safe for
// concurrent use.
type Limiter struct {
	mu      sync.Mutex // guards the fields below
	next    time.Time
	dropped int
}

// Allow reports whether an event may pass now. If so, it returns how many were dropped since the
// last one, and drops all events for the time of pause.
func (l *Limiter) Allow(pause time.Duration) (dropped int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := time.Now()
	if now.Before(l.next) {
		l.dropped++
		return 0, false
	}
	dropped = l.dropped
	l.dropped = 0
	l.next = now.Add(pause)
	return dropped, true
}
