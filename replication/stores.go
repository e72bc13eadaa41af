package replication

import (
	"strings"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
)

// storesEvery is how long stored offsets collect before a turn takes them. Only the last
// value of each reference remains. A leader's crash can lose these offsets and those still
// in transit to the followers.
const storesEvery = 20 * time.Millisecond

// stores lets clients store and query offsets without waiting for a turn. It holds the
// newest value of each reference that was stored in this epoch.
type stores struct {
	mu sync.Mutex // guards the fields below
	// epoch is the epoch that the replica leads. While it is 0, stores are refused.
	epoch  chunk.Epoch
	latest map[string]*latestStore
	// changed lists each reference whose value no turn has taken yet.
	changed []*latestStore
	// moving counts the values that a turn has taken but not yet added to the statistics.
	moving int
	taken  time.Time // when a turn last took values
	count  uint64    // stores since the node started
	// order numbers the changes of this epoch. For changes up to forgotten, it is no longer
	// known which reference or node they came from.
	order, forgotten uint64
}

// latestStore is a reference's newest value.
type latestStore struct {
	reference []byte
	offset    chunk.Offset
	changed   bool
	// node is the node whose client stored the value, and at is that store's position in
	// the order. foreign is the position of the last store through any other node.
	node        string
	at, foreign uint64
}

// Origin describes a store that another node forwards.
type Origin struct {
	Node string
	// Epoch is the epoch that the store was sent to, or 0 for any. A later leader refuses
	// it, because it might overwrite a newer value.
	Epoch chunk.Epoch
	// Since is set when the node resends a store. It is one more than the last position
	// that the node knew when its client stored. The leader accepts the store only if no
	// other node has stored under the reference from that position on (F5).
	Since uint64
}

// put records a store and returns its position in the order. If ask is true, the caller
// must schedule a turn for due, which may be in the past. Otherwise a turn is already
// scheduled.
func (s *stores) put(from Origin, reference string, offset chunk.Offset) (place uint64, due time.Time, ask bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.epoch == 0 || from.Epoch != 0 && from.Epoch != s.epoch {
		return 0, time.Time{}, false, ErrNotLeader
	}
	e := s.latest[reference]
	if from.Since != 0 && s.lastOfOthers(e, from.Node) >= from.Since {
		return 0, time.Time{}, false, ErrOvertaken
	}
	s.count++
	s.order++
	// A rewind must not be lost (F6). Without a previous value, any store may be one.
	urgent := e == nil || offset < e.offset
	if e == nil {
		e = &latestStore{reference: []byte(reference), node: from.Node}
		if s.latest == nil {
			s.latest = make(map[string]*latestStore)
		}
		s.latest[strings.Clone(reference)] = e
	}
	if e.node != from.Node {
		e.node, e.foreign = from.Node, e.at
	}
	e.offset, e.at = offset, s.order
	first := len(s.changed) == 0
	if !e.changed {
		e.changed = true
		s.changed = append(s.changed, e)
	}
	switch {
	case urgent:
		return s.order, s.taken, true, nil
	case first:
		return s.order, s.taken.Add(storesEvery), true, nil
	}
	return s.order, time.Time{}, false, nil
}

// lastOfOthers returns the latest position at which another node may have stored under the
// reference.
func (s *stores) lastOfOthers(e *latestStore, node string) uint64 {
	switch {
	case e == nil:
		return s.forgotten
	case e.node != node:
		return max(e.at, s.forgotten)
	}
	return max(e.foreign, s.forgotten)
}

// lookup returns the newest value stored under a reference in this epoch.
func (s *stores) lookup(reference string) (chunk.Offset, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e := s.latest[reference]; e != nil {
		return e.offset, true
	}
	return 0, false
}

// storedOffset is one value that a turn takes.
type storedOffset struct {
	reference []byte
	offset    chunk.Offset
}

// take appends the values that changed since the last call. If more than most references
// are cached, it empties the cache; queries then go through a turn.
func (s *stores) take(dst []storedOffset, now time.Time, most int) []storedOffset {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.changed) == 0 {
		return dst
	}
	for i, e := range s.changed {
		dst = append(dst, storedOffset{e.reference, e.offset})
		e.changed = false
		s.changed[i] = nil
	}
	s.moving += len(s.changed)
	s.changed = s.changed[:0]
	s.taken = now
	if len(s.latest) > most {
		clear(s.latest)
		s.forgotten = s.order
	}
	return dst
}

// forget drops the values that a turn has taken, because a new snapshot may have expired
// some of them.
func (s *stores) forget() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.forgotten = s.order
	if len(s.changed) == 0 {
		clear(s.latest)
		return
	}
	for reference, e := range s.latest {
		if !e.changed {
			delete(s.latest, reference)
		}
	}
}

// drop forgets a reference that an operator has changed, unless a client has stored a newer
// value that no turn has taken yet.
func (s *stores) drop(reference string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order++
	s.forgotten = s.order
	if e := s.latest[reference]; e != nil && !e.changed {
		delete(s.latest, reference)
	}
}

// counted records that the statistics now include all taken values.
func (s *stores) counted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.moving = 0
}

// waiting returns the number of values that the statistics do not include yet.
func (s *stores) waiting() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.changed) + s.moving
}

// stored counts the stores since the node's start.
func (s *stores) stored() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.count
}

// lead starts accepting stores for an epoch. Epoch 0 stops it.
func (s *stores) lead(epoch chunk.Epoch) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.epoch, s.latest, s.changed, s.moving = epoch, nil, nil, 0
	s.order, s.forgotten = 0, 0
}
