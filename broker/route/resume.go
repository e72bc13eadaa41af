package route

import (
	"hash/maphash"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A consumer group without a stored offset starts at "next" again after each handover, and misses the messages in
// between. Storing its start fixes that. But a group that wants only live messages never stores an offset, and would
// return to that start for ever. The two differ in that the first looks for its offset just before it starts. Its
// client may ask through another connection and node, so only the leader can tell.

// Resume is QueryOffset for a named consumer that asks to start at "next". If a query has just found no offset under its
// name, the leader first stores the stream's end as its start. All nodes must run release 0.6.
func (t *Target) Resume(consumerName string) (offset chunk.Offset, known bool, err error) {
	return t.askOffset(methodResume, t.router.resumeHere, consumerName)
}

func (s *Server) resume(body []byte, reply replyFunc) {
	s.answerOffset(body, reply, s.router.resumeHere)
}

func (r *Router) queryHere(replica Replica, q nameQuery) (chunk.Offset, bool, error) {
	offset, known, err := replica.QueryOffset(q.reference)
	if err == nil && !known {
		r.misses.add(q)
	}
	return offset, known, err
}

func (r *Router) resumeHere(replica Replica, q nameQuery) (chunk.Offset, bool, error) {
	offset, known, err := replica.QueryOffset(q.reference)
	if err != nil || known || !r.misses.isRecent(q) {
		return offset, known, err
	}
	bounds, err := boundsOf(replica)
	if err != nil {
		return 0, false, err
	}
	done := make(chan error, 1)
	storeFirst(replica, offsetUpdate{consumerName: q.reference, offset: tracking.Before(chunk.Offset(bounds.Next))}, func(err error) { done <- err })
	if err := r.await(done, nil); err != nil {
		return 0, false, err
	}
	return replica.QueryOffset(q.reference)
}

const (
	// missAgeMax is the longest time between a client's query and its start.
	missAgeMax = 10 * time.Second
	// missesMax lets a group start on every stream of a large node at once.
	missesMax = 10_000
)

var missSeed = maphash.MakeSeed()

// misses has the times of at least the last missesMax queries that found no offset, by their hash.
type misses struct {
	mu           sync.Mutex
	newer, older map[uint64]time.Time
}

func (m *misses) add(q nameQuery) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.newer == nil || len(m.newer) == missesMax {
		m.older = m.newer
		m.newer = map[uint64]time.Time{}
	}
	m.newer[maphash.Comparable(missSeed, q)] = time.Now()
}

func (m *misses) isRecent(q nameQuery) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := maphash.Comparable(missSeed, q)
	return time.Since(m.newer[key]) < missAgeMax || time.Since(m.older[key]) < missAgeMax
}
