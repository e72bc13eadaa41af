package logins

import (
	"bytes"
	"net/netip"
	"time"
)

const (
	// slowedFrom is the number of wrong passwords per minute at which an address is slowed. It
	// equals ten users at the default limit.
	slowedFrom = 100
	// slowedPause separates the checks of a slowed address. It allows 300 guesses a minute, and
	// delays a correct login by one pause.
	slowedPause = 200 * time.Millisecond
	// waitingMax bounds an address's queue. Clients time out long before that many checks are
	// done.
	waitingMax = 1000
)

// scheduler decides which password is checked next. Guard locks it and runs the checks.
type scheduler struct {
	free    int                // cores without a check
	checks  map[attempt]*check // waiting or running
	sources map[netip.Addr]*source
	order   []*source // round-robin queue of the sources with waiting checks
	waking  bool      // a timer will call next when a pause ends
}

// source holds the checks of one address. The newest runs first, because under overload every check
// would time out in a first-in, first-out queue.
type source struct {
	waiting []*check // the newest is last
	running int
	since   time.Time // start of the minute that wrong counts
	wrong   int
	rest    time.Time // if slowed, no check starts before this time
	local   bool
}

// check is one password verification, shared by all clients that wait for it.
type check struct {
	at              attempt
	stored          string
	secret          secret // its own copy
	from            *source
	here            *pair // counts this guess; nil for loopback
	asked           int   // clients that wait for it
	running         bool
	finished        bool // passwordMatches holds the result
	passwordMatches bool
	done            chan struct{} // closed once it is over
}

// ask queues a check, or joins an identical one. It returns nil if the queue is full.
func (t *scheduler) ask(at attempt, stored string, s secret, here *pair, now time.Time) *check {
	if c := t.checks[at]; c != nil {
		c.asked++
		return c
	}
	from := t.sources[at.address]
	if from == nil {
		makeSpace(t.sources, func(s *source) bool { return s.idle(now) })
		from = &source{since: now, local: at.address == netip.Addr{}}
		t.sources[at.address] = from
	}
	if len(from.waiting) >= waitingMax {
		return nil
	}
	c := &check{at: at, stored: stored, secret: secret{s.mechanism, bytes.Clone(s.bytes)}, from: from, here: here, asked: 1, done: make(chan struct{})}
	t.checks[at] = c
	if len(from.waiting) == 0 {
		t.order = append(t.order, from)
	}
	from.waiting = append(from.waiting, c)
	return c
}

// next returns the check to run now. If there is none, again is the time until a pause ends, or 0.
func (t *scheduler) next(now time.Time) (c *check, again time.Duration) {
	if t.free == 0 {
		return nil, 0
	}
	for i, from := range t.order {
		if from.slowed(now) {
			if from.running > 0 {
				continue
			}
			if wait := from.rest.Sub(now); wait > 0 {
				if again == 0 || wait < again {
					again = wait
				}
				continue
			}
		}
		last := len(from.waiting) - 1
		c = from.waiting[last]
		from.waiting = from.waiting[:last]
		t.order = append(t.order[:i], t.order[i+1:]...)
		if last > 0 {
			t.order = append(t.order, from)
		}
		c.running = true
		from.running++
		t.free--
		return c, 0
	}
	return nil, again
}

// end records the result of a check that next returned.
func (t *scheduler) end(c *check, right bool, now time.Time) {
	t.free++
	c.from.running--
	if !right {
		if now.Sub(c.from.since) >= guessWindow {
			c.from.since = now
			c.from.wrong = 0
		}
		c.from.wrong++
		c.from.rest = now.Add(slowedPause)
	}
	c.finished = true
	c.passwordMatches = right
	delete(t.checks, c.at)
	close(c.done)
	if c.from.idle(now) {
		delete(t.sources, c.at.address)
	}
}

// leave removes a client that has stopped waiting. It reports whether that cancelled the check.
func (t *scheduler) leave(c *check) (gone bool) {
	c.asked--
	if c.asked > 0 || c.running {
		return false
	}
	delete(t.checks, c.at)
	c.from.waiting = without(c.from.waiting, c)
	if len(c.from.waiting) == 0 {
		t.order = without(t.order, c.from)
	}
	return true
}

func without[T comparable](list []T, one T) []T {
	for i, v := range list {
		if v == one {
			return append(list[:i], list[i+1:]...)
		}
	}
	return list
}

func (s *source) slowed(now time.Time) bool {
	return !s.local && s.wrong >= slowedFrom && now.Sub(s.since) < guessWindow
}

// idle reports whether the source has no checks and no recent failures, and so can be dropped.
func (s *source) idle(now time.Time) bool {
	return s.running == 0 && len(s.waiting) == 0 && (s.wrong == 0 || now.Sub(s.since) >= guessWindow)
}
