package node

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// stoppedReplicas are the replicas that should run on this node and don't. A failed disk,
// damage or a broken rule has ended them, or they could not start. The lock is held for
// moments only, so health answers may take it.
type stoppedReplicas struct {
	mu  sync.Mutex // guards all
	all map[chunk.Incarnation]*stoppedReplica
}

type stoppedReplica struct {
	name  string // of the stream
	why   error
	again time.Time // when a further run has begun; zero: none has
}

// steadyAfter is how long a further run must last to count.
const steadyAfter = time.Second

// stopped notes that a replica does not run, and tells whether that is news: a disk
// that fails at every write ends run after run.
func (s *stoppedReplicas) stopped(i chunk.Incarnation, name string, why error) (news bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[chunk.Incarnation]*stoppedReplica{}
	}
	before := s.all[i]
	s.all[i] = &stoppedReplica{name: name, why: why}
	return before == nil || before.steady() || before.why.Error() != why.Error()
}

// began notes that a further run of a replica has begun.
func (s *stoppedReplicas) began(i chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.all[i]; r != nil {
		r.again = time.Now()
	}
}

// forget notes that a replica was opened anew, or has nothing to do here any more.
func (s *stoppedReplicas) forget(i chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, i)
}

// of is why a replica does not run; nil: it does.
func (s *stoppedReplicas) of(i chunk.Incarnation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.all[i]
	if r == nil || r.steady() {
		return nil
	}
	return r.why
}

func (r *stoppedReplica) steady() bool {
	return !r.again.IsZero() && time.Since(r.again) >= steadyAfter
}

// namedMax bounds the replicas that are named of those that have stopped: a failed
// disk stops thousands.
const namedMax = 5

// list counts the replicas that don't run, and says of some why.
func (s *stoppedReplicas) list() (count int, some []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for i, r := range s.all {
		if r.steady() {
			delete(s.all, i)
			continue
		}
		count++
		if len(some) < namedMax {
			some = append(some, fmt.Sprintf("%s (%v)", r.name, r.why))
		}
	}
	slices.Sort(some)
	return count, some
}
