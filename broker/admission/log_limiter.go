package admission

import (
	"sync"
	"time"
)

// LogLimiter limits the log to one line in each window for each client, so that a noisy client hides no other one.
// It is safe for concurrent use.
type LogLimiter struct {
	Window   time.Duration
	LinesMax int // in a window, over all clients

	mu    sync.Mutex // guards the fields below
	since time.Time  // when the window began
	lines map[string]*int
	last  map[string]*int // of the window before
	left  int             // failures without a line of their own
}

// Due says whether to log a failure now, how often it was repeated since its last line,
// and how many others were left out.
func (s *LogLimiter) Due(who string, now time.Time) (repeated, others int, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.lines == nil || now.Sub(s.since) >= s.Window {
		s.since = now
		s.last = s.lines
		s.lines = map[string]*int{}
	}
	if again := s.lines[who]; again != nil {
		*again++
		return 0, 0, false
	}
	if len(s.lines) >= s.LinesMax {
		s.left++
		return 0, 0, false
	}
	s.lines[who] = new(int)
	if before := s.last[who]; before != nil {
		repeated = *before
	}
	others = s.left
	s.left = 0
	return repeated, others, true
}
