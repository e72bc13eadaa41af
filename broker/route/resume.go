package route

import (
	"cmp"
	"hash/maphash"
	"math"
	"sync"
	"time"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A consumer group without a stored offset starts at "next" again after each handover, and misses the messages in
// between. Storing its start fixes that. But a group that wants only live messages never stores an offset, and would
// return to that start for ever. The two differ in that the first looks for its offset when it is asked where to start.
// An earlier query means nothing, because the Java client makes one for every named consumer. The query may come
// through another connection and node, so only the leader can tell.

// AtEnd as the start of Resume stands for the stream's present end.
const AtEnd chunk.Offset = math.MaxUint64

// Resume is QueryOffset for a group that has answered "next". If a query has found no offset since the member was
// asked, the leader first stores start as the group's position.
func (t *Target) Resume(group string, asked time.Time, start chunk.Offset) (offset chunk.Offset, known bool, err error) {
	if err := t.awaitOwnStore(group); err != nil {
		return 0, false, err
	}
	q := t.about(group)
	if t.peer == nil {
		return t.router.resumeHere(t.replica, q, asked, start)
	}
	method := methodResume
	var request []byte
	if start != AtEnd {
		method = methodResumeFrom
		request = appendU64(nil, uint64(start))
	}
	body, err := t.peer.call(t.waiter, method, q.append(appendU64(request, uint64(time.Since(asked)+transitTime))))
	if err != nil {
		return 0, false, err
	}
	value, known, err := decodeKnown(body)
	return chunk.Offset(value), known, err
}

func (s *Server) resume(body []byte, reply replyFunc) {
	s.resumeFrom(append(appendU64(nil, uint64(AtEnd)), body...), reply)
}

func (s *Server) resumeFrom(body []byte, reply replyFunc) {
	const headLength = 16
	head := fields.NewReader(body[:min(len(body), headLength)])
	start := chunk.Offset(head.U64())
	asked := time.Now().Add(-time.Duration(head.U64()))
	if err := endOf(&head); err != nil {
		reply.with(nil, err)
		return
	}
	s.asLeader(body[headLength:], reply, func(replica Replica, q nameQuery) {
		go func() {
			offset, known, err := s.router.resumeHere(replica, q, asked, start)
			reply.known(uint64(offset), known, err)
		}()
	})
}

func (r *Router) queryHere(replica Replica, q nameQuery) (chunk.Offset, bool, error) {
	offset, known, err := replica.QueryOffset(q.reference)
	if _, isStart := tracking.ConsumerOf(q.reference); err == nil && !known && !isStart {
		r.misses.add(q)
	}
	return offset, known, err
}

func (r *Router) resumeHere(replica Replica, q nameQuery, asked time.Time, start chunk.Offset) (chunk.Offset, bool, error) {
	offset, known, err := replica.QueryOffset(q.reference)
	if err != nil || known || r.misses.last(q).Before(asked) {
		return offset, known, err
	}
	bounds, err := boundsOf(replica)
	if err != nil {
		return 0, false, err
	}
	done := make(chan error, 1)
	storeIfAbsent(replica, offsetUpdate{consumerName: q.reference, offset: tracking.Before(min(start, chunk.Offset(bounds.Next)))}, func(err error) { done <- err })
	if err := r.await(done, nil); err != nil {
		return 0, false, err
	}
	return replica.QueryOffset(q.reference)
}

const (
	// transitTime allows for a request's way to the leader. It is below the hold on a subscription's first frame.
	transitTime = 5 * time.Millisecond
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

func (m *misses) last(q nameQuery) time.Time {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := maphash.Comparable(missSeed, q)
	return cmp.Or(m.newer[key], m.older[key])
}
