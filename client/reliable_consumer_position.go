package client

import "sync"

// readPosition is how far a consumer has read. Only its newest session may read on, because a lost
// connection may still hold chunks that the next one gets again.
type readPosition struct {
	mu    sync.Mutex // guards what follows
	owner *session
	next  uint64 // the offset after the last delivered chunk; 0: none yet
	// seenUntil is the timestamp of that chunk, or else the time at which the consumer began.
	seenUntil int64
	rewound   bool // an earlier position was given up
}

func (p *readPosition) reached() (next uint64, seenUntil int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.next, p.seenUntil
}

// forget gives up the position, and ends the deliveries of all sessions so far.
func (p *readPosition) forget() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owner = nil
	p.next = 0
	p.rewound = true
}

// isStale reports whether an offset can only come from a position that was given up.
func (p *readPosition) isStale(offset uint64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.rewound && offset >= p.next
}

// newest returns the session that may read, or nil.
func (p *readPosition) newest() *session {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.owner
}

// handTo ends the deliveries of earlier sessions, and returns where s goes on.
func (p *readPosition) handTo(s *session) (next uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.owner = s
	return p.next
}

// advance reports whether s may deliver the chunk that ends before next.
func (p *readPosition) advance(s *session, next uint64, timestamp int64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.owner != s {
		return false
	}
	p.next = next
	p.seenUntil = timestamp
	return true
}
