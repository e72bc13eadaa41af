package admission

import (
	"sync"
	"time"
)

// LogLimiter limits the log to one line in each window for each client, so that a noisy client hides no other one.
// Later lines count the failures that got none. It is safe for concurrent use.
type LogLimiter struct {
	Window   time.Duration
	LinesMax int // in a window, over all clients

	mu            sync.Mutex     // guards the fields below
	since         time.Time      // when the window began
	repeats       map[string]int // of the clients that have a line in this window
	repeatsBefore map[string]int // of the window before, until the client's next line reports them
	others        int            // failures that the next line of any client reports
}

// Due says whether to log a failure now, how often it was repeated since its last line,
// and how many others were left out.
func (l *LogLimiter) Due(who string, now time.Time) (repeated, others int, due bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.repeats == nil || now.Sub(l.since) >= l.Window {
		l.beginWindow(now)
	}
	if _, hasLine := l.repeats[who]; hasLine {
		l.repeats[who]++
		return 0, 0, false
	}
	if len(l.repeats) >= l.LinesMax {
		l.others++
		return 0, 0, false
	}
	l.repeats[who] = 0
	repeated = l.repeatsBefore[who]
	delete(l.repeatsBefore, who)
	others = l.others
	l.others = 0
	return repeated, others, true
}

func (l *LogLimiter) beginWindow(now time.Time) {
	for _, unreported := range l.repeatsBefore {
		l.others += unreported
	}
	l.since = now
	l.repeatsBefore = l.repeats
	l.repeats = map[string]int{}
}
