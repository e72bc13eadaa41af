package route

import (
	"errors"
	"sync/atomic"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file searches the local replica for a connection's writer. The writer also sends confirms and
// heartbeats, so it must not wait for the disk.

// searchesMax bounds the searches that wait for the disk at once, and so the node's threads.
const searchesMax = 8

// diskSearch runs one search at a time on another goroutine. The zero value is ready.
type diskSearch[T any] struct {
	job *searchJob[T] // nil unless poll has returned ErrNotReady
}

type searchJob[T any] struct {
	found T
	err   error
	done  atomic.Bool
}

// poll returns the result of the search that an earlier call has begun. Without one, it begins find,
// after which any goroutine calls wake. It returns segstore.ErrNotReady until then.
func (s *diskSearch[T]) poll(r *ConsumerLog, wake func(), find func() (T, error)) (none T, _ error) {
	if s.job == nil {
		job := new(searchJob[T])
		s.job = job
		go func() {
			r.all.searches <- struct{}{}
			job.found, job.err = find()
			<-r.all.searches
			job.done.Store(true)
			wake()
		}()
	}
	job := s.job
	if !job.done.Load() {
		return none, segstore.ErrNotReady
	}
	s.job = nil
	return job.found, job.err
}

func (s *diskSearch[T]) begun() bool { return s.job != nil }

// abandon forgets the search. A Reader that it finds holds nothing, and needs no Close.
func (s *diskSearch[T]) abandon() { s.job = nil }

// sourceEnd is how far the replica that a ConsumerLog reads has come.
type sourceEnd struct {
	source *source
	next   chunk.Offset
}

// Attach opens the Reader of a start that is Ahead: beyond what that replica had when the consumer
// subscribed. It returns nil until the ConsumerLog has reached the start.
//
// Errors: segstore.ErrNotReady, after which any goroutine calls wake, ErrUnavailable after a recovery, or those of ConsumerLog.Attach.
func (s *Start) Attach(consumerLog *ConsumerLog, wake func()) (*segstore.Reader, error) {
	reader, err := s.attach(consumerLog, wake)
	if s.hasLostFloor(consumerLog) { // checked last, because the recovery may happen during the search
		return nil, errRecovered
	}
	return reader, err
}

func (s *Start) attach(consumerLog *ConsumerLog, wake func()) (*segstore.Reader, error) {
	spec := s.Spec
	for {
		if !s.search.begun() {
			end := sourceEnd{source: consumerLog.source.Load()}
			_, end.next = consumerLog.Committed()
			if s.isBelowFloor(consumerLog, end.next) || end == s.tried || spec.Kind == segstore.AtOffset && !reached(consumerLog, spec) {
				return nil, nil
			}
			s.tried = end
		}
		reader, err := s.search.poll(consumerLog, wake, func() (*segstore.Reader, error) {
			if !reached(consumerLog, spec) {
				return nil, nil
			}
			return consumerLog.Attach(spec)
		})
		if reader != nil || err != nil {
			return reader, err
		}
	}
}

// LastChunk follows a stream's last committed chunk with messages. The zero value is ready. One
// goroutine at a time uses it.
type LastChunk struct {
	// Base is the chunk's base offset, and Next is the offset after it. They never fall, although the
	// next source may lag.
	Base, Next chunk.Offset

	search diskSearch[extent]
}

// Update takes what the ConsumerLog knows now. If only the disk can tell, it keeps the old chunk and
// returns true. Any goroutine calls wake later.
func (l *LastChunk) Update(consumerLog *ConsumerLog, wake func()) (searching bool) {
	s := consumerLog.source.Load()
	if s == nil {
		return false
	}
	if !s.isLocal() {
		next := chunk.Offset(consumerLog.next.Load()) // read first, so that last covers it
		l.raise(extent{chunk.Offset(consumerLog.last.Load()), next})
		return false
	}
	_, next := s.replica.Committed()
	if next <= l.Next {
		return false
	}
	base, err := startOffset(s.replica, segstore.Spec{Kind: segstore.LastCached})
	if err == nil {
		l.raise(extent{base, next})
	}
	for errors.Is(err, segstore.ErrNotReady) && l.Next < next {
		found, waiting := l.search.poll(consumerLog, wake, func() (extent, error) {
			base, _ := startOffset(s.replica, segstore.Spec{Kind: segstore.Last}) // a repeated search would fail again
			return extent{base, next}, nil
		})
		if waiting != nil {
			return true
		}
		l.raise(found)
	}
	return false
}

// extent is the offsets of a chunk.
type extent struct{ base, next chunk.Offset }

func (l *LastChunk) raise(e extent) {
	l.Base = max(l.Base, e.base)
	l.Next = max(l.Next, e.next)
}
