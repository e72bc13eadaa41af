package kafka

import (
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/broker/admission/logins"
	"github.com/millrace/millrace/cluster/catalog"
)

// In a fetch session (KIP-227), a client names all its partitions once, and afterwards only those whose position has
// moved. An answer likewise leaves out the partitions without news. A partition takes part in such a request only if:
//
//	the client names it                 its position has moved, or it is new
//	its reader was woken                it has new records, or a load has ended
//	the last request left it unsettled  it had records or an error, or its reader had not caught up
//	all partitions are checked          the catalog or the user has changed, or recheckEvery has passed
//
// So an idle partition costs almost nothing.
//
// A session has only what the client has sent, and never moves a position by itself. If the client drops some records,
// it gets them again, as on Kafka. The session belongs to its connection, whose answers can't be lost or reordered
// while it lasts. Anywhere else the client is told that the session is gone, and names all its positions again.

// These epochs mark a request that names all its partitions.
const (
	firstEpoch = 0  // it asks for a new session
	finalEpoch = -1 // it wants none
)

// sessionBytesMax is the memory of the largest request that names all its partitions.
const sessionBytesMax = nameCopies*fetchRequestBytesMax + fetchedBytes*fetchedMax

// fetchSession is a connection's only session. Its id is 0 while there is none.
type fetchSession struct {
	memory *charge

	id, epoch  int32 // the epoch is that of the next request
	partitions map[topicPartition]*sessionPartition
	unsettled  []topicPartition
	bytes      int
	used       time.Time

	// These describe the last check of all partitions.
	checked time.Time
	view    *catalog.State
	user    logins.Identity
}

// sessionPartition is what the client has last said about a partition, and what it was last told.
type sessionPartition struct {
	from       int64
	bytesMax   int
	first, end int64
	takesPart  bool // in the present request
}

// enter ends, begins or continues the session, as a request says. It leaves f.session at 0 if the request is outside
// the session. A new session is declined if mayBegin is false.
func (s *fetchSession) enter(f *fetch, mayBegin bool) {
	namesTwice := slices.ContainsFunc(f.partitions, func(p *fetched) bool { return errors.Is(p.err, errFetchedTwice) })
	switch {
	case !f.incremental:
		begins := f.sessionEpoch == firstEpoch && mayBegin && !namesTwice
		if begins || f.session == s.id {
			s.end()
		}
		f.session = 0
		if !begins {
			return
		}
		s.id = 1 + rand.Int32N(math.MaxInt32)
		s.partitions = map[topicPartition]*sessionPartition{}
		f.forgotten = nil
	case f.session != s.id:
		f.refuseSession(fetchSessionIDNotFound)
		return
	case f.sessionEpoch != s.epoch:
		f.refuseSession(invalidFetchSessionEpoch)
		return
	}
	s.update(f)
	switch isTooLarge := len(s.partitions) > fetchedMax || s.bytes > sessionBytesMax; {
	case isTooLarge, namesTwice: // the client's next request names all partitions, and gets the real error
		s.end()
		f.refuseSession(fetchSessionIDNotFound)
	case len(s.partitions) == 0:
		s.end()
		f.session = 0
	default:
		f.session = s.id
		s.epoch = s.epoch%math.MaxInt32 + 1
		for _, at := range s.unsettled {
			s.include(f, at)
		}
	}
}

func (f *fetch) refuseSession(code int16) {
	f.sessionCode = code
	f.session = 0
	f.partitions = nil
}

// update takes the partitions that a request names, and then drops those that it forgets.
func (s *fetchSession) update(f *fetch) {
	before := s.bytes
	for _, p := range f.partitions {
		kept := s.partitions[p.topicPartition]
		if kept == nil {
			kept = &sessionPartition{end: math.MinInt64} // no answer has that end, so the next one is news
			s.partitions[p.topicPartition] = kept
			s.bytes += p.sessionBytes()
		}
		kept.from = p.from
		kept.bytesMax = p.bytesMax
		kept.takesPart = true
	}
	for _, at := range f.forgotten {
		if s.partitions[at] != nil {
			delete(s.partitions, at)
			s.bytes -= at.sessionBytes()
		}
	}
	f.partitions = slices.DeleteFunc(f.partitions, func(p *fetched) bool { return s.partitions[p.topicPartition] == nil })
	if s.bytes != before {
		s.memory.add(s.bytes - before)
	}
}

func (at topicPartition) sessionBytes() int { return fetchedBytes + nameCopies*len(at.topic) }

// gather adds the partitions that may have news to a request of the session.
func (s *fetchSession) gather(f *fetch, woken []topicPartition, view *catalog.State, user logins.Identity) {
	if f.session == 0 { // it has taken the wakes of the session's readers, and may move them
		s.checked = time.Time{}
		return
	}
	for _, at := range woken {
		s.include(f, at)
	}
	if view == s.view && user == s.user && time.Since(s.checked) < recheckEvery {
		return
	}
	s.checked = time.Now()
	s.view = view
	s.user = user
	for at := range s.partitions {
		s.include(f, at)
	}
}

func (s *fetchSession) include(f *fetch, at topicPartition) {
	if kept := s.partitions[at]; kept != nil && !kept.takesPart {
		kept.takesPart = true
		f.partitions = append(f.partitions, &fetched{topicPartition: at, from: kept.from, bytesMax: kept.bytesMax})
	}
}

// noteAnswer notes what a settled request tells the client, and takes the partitions without news out of its answer.
func (s *fetchSession) noteAnswer(f *fetch) {
	if f.session == 0 {
		return
	}
	s.used = time.Now()
	s.unsettled = s.unsettled[:0]
	f.partitions = slices.DeleteFunc(f.partitions, func(p *fetched) bool {
		hasResult := p.err != nil || p.size > 0
		if hasResult || p.reader.stop != caughtUp || p.reader.ready.Load() {
			s.unsettled = append(s.unsettled, p.topicPartition)
		} else {
			p.reader.named = s.used // after a long poll it might expire before the next check, and then wake nobody
		}
		kept := s.partitions[p.topicPartition]
		hasMoved := kept.first != p.first || kept.end != p.end
		kept.first = p.first
		kept.end = p.end
		kept.takesPart = false
		return !hasResult && !hasMoved
	})
	if f.incremental { // so that the answer names each topic once
		slices.SortFunc(f.partitions, func(x, y *fetched) int { return x.compare(y.topicPartition) })
	}
}

// expire ends a session that has been unused for as long as its readers last.
func (s *fetchSession) expire() {
	if time.Since(s.used) >= readerIdleTimeout {
		s.end()
	}
}

func (s *fetchSession) end() {
	if s.bytes > 0 {
		s.memory.add(-s.bytes)
	}
	*s = fetchSession{memory: s.memory}
}
