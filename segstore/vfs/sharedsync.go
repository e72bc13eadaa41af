package vfs

import "sync"

// SharedSync lets concurrent callers share syncs. A caller that arrives during a sync waits
// for the next one, because the running sync may miss its changes.
//
//	asked for  a      b c      d
//	sync       |--a--||--b,c--||--d--|
type SharedSync struct {
	turn sync.Mutex // held while a sync runs
	mu   sync.Mutex // guards next and its callers; taken inside turn
	next *syncRound // the round that has not begun yet
}

type syncRound struct {
	callers int           // how many share this sync
	over    chan struct{} // closed when err is set
	err     error
}

// Do returns the result of a sync that began after the call.
func (s *SharedSync) Do(sync func() error) error {
	s.mu.Lock()
	r := s.next
	mine := r == nil
	if mine {
		r = &syncRound{over: make(chan struct{})}
		s.next = r
	}
	r.callers++
	s.mu.Unlock()
	if !mine {
		<-r.over
		return r.err
	}
	s.turn.Lock()
	defer s.turn.Unlock()
	s.mu.Lock()
	s.next = nil // later callers share the next sync
	s.mu.Unlock()
	r.err = sync()
	close(r.over)
	return r.err
}
