package hosting

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// Stopped lists the replicas that should run on this node and don't. A failed disk, damage
// or a violated protocol invariant has ended them, or they could not start. The lock is held
// only briefly, so health checks may take it.
type Stopped struct {
	mu  sync.Mutex // guards all
	all map[chunk.Incarnation]*stoppedReplica
}

type stoppedReplica struct {
	name        string // of the stream
	why         error
	restartedAt time.Time // zero until the replica has restarted
}

// missingFolder is why a stream's only replica can't start.
type missingFolder struct{ path string }

func (*missingFolder) Error() string { return "the folder of its only replica is missing" }
func (*missingFolder) Unwrap() error { return segstore.ErrMissing }

// steadyAfter is how long a restarted replica must run before it leaves the list.
const steadyAfter = time.Second

// record adds a replica and reports whether that is worth a log line. It is not if the replica has
// stopped again soon for the same reason. Otherwise a disk that fails every write would cause a
// line at each restart.
func (s *Stopped) record(i chunk.Incarnation, name string, why error) (news bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = map[chunk.Incarnation]*stoppedReplica{}
	}
	before := s.all[i]
	s.all[i] = &stoppedReplica{name: name, why: why}
	return before == nil || before.steady() || before.why.Error() != why.Error()
}

func (s *Stopped) restarted(i chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if r := s.all[i]; r != nil {
		r.restartedAt = time.Now()
	}
}

// forget drops a replica that was reopened or removed.
func (s *Stopped) forget(i chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, i)
}

// Reason returns why a replica has stopped, or nil.
func (s *Stopped) Reason(i chunk.Incarnation) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.all[i]
	if r == nil || r.steady() {
		return nil
	}
	return r.why
}

func (r *stoppedReplica) steady() bool {
	return !r.restartedAt.IsZero() && time.Since(r.restartedAt) >= steadyAfter
}

// namedMax bounds the replicas that List names. A failed disk stops thousands.
const namedMax = 5

// List counts the stopped replicas, and names some of them with their reasons.
func (s *Stopped) List() (count int, some []string) {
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

// MissingFolders counts the stopped replicas that wait for their folders, and names some of them
// with their paths.
func (s *Stopped) MissingFolders() (count int, some []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, r := range s.all {
		if folder, missing := errors.AsType[*missingFolder](r.why); missing {
			some = append(some, fmt.Sprintf("%s (%s)", r.name, folder.path))
		}
	}
	slices.Sort(some)
	return len(some), some[:min(len(some), namedMax)]
}
