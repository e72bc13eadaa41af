package stream

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file tells clients that the node can't serve their stream. ../availability.go has the rule.

const (
	// sentAwayFor covers the pause of a library before it reconnects a consumer, up to 11 s in the
	// official Go client.
	sentAwayFor = 15 * time.Second
	// orphanWait is how long a publisher whose leader has gone waits for the next one. If it is
	// elected sooner, the client finds it at the first attempt.
	orphanWait = 5 * time.Second
)

// RecheckService implements broker.Session. It sends at most one MetadataUpdate for each stream.
func (s *session) RecheckService() {
	for _, use := range s.uses.all() {
		stream := use.stream.Incarnation
		_, service := s.Service(stream)
		stuck := s.uses.stuck(use)
		if service == (broker.Service{}) && !stuck {
			continue
		}
		var which selection
		if service.Refuses {
			which = allPublishers
		}
		if service.PublishersMove {
			which.offsetsBefore = math.MaxUint64
		}
		if service.CutOff || stuck {
			waiting := s.out.waiting(use)
			which.subscription = func(sub *subscription) bool {
				// A node that is cut off delivers nothing to single active consumers.
				leaves := !time.Now().Before(sub.staysUntil) && (slices.Contains(waiting, sub) || service.CutOff && sub.member != nil)
				if leaves {
					s.port.sentAway.add(stream, !sub.staysUntil.IsZero())
				}
				return leaves
			}
		}
		s.uses.drop(stream, which)
	}
}

// stuck reports whether a stream's subscriptions read a replica that is behind, for lack of a better one.
func (us *streamUses) stuck(use *streamUse) bool {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, sub := range us.subscriptions {
		if sub.use == use {
			return sub.consumerLog.Stuck()
		}
	}
	return false
}

// waiting returns the subscriptions that have read all of the replica, or start beyond its end.
func (o *outbox) waiting(use *streamUse) (subs []*subscription) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, sub := range use.readers {
		if sub.phase == idle && (sub.caughtUp || sub.start.Ahead) {
			subs = append(subs, sub)
		}
	}
	return subs
}

// dropSoon ends a publisher after a batch with an unknown outcome. Only a MetadataUpdate answers such
// a batch. The next leader brings one, but there may be no next leader.
func (us *streamUses) dropSoon(p *publisher) {
	if p.closed.Load() || p.orphaned.Swap(true) {
		return
	}
	time.AfterFunc(orphanWait, func() {
		if !p.closed.Load() {
			us.drop(p.use.stream.Incarnation, allPublishers)
		}
	})
}

// redirectedStreams knows the streams whose consumers this node has sent away within sentAwayFor.
//
// On the last living node, consumers come back and leave in turns without end. If each of them
// prolonged that time, Metadata answers would never name this node. So they begin a new one only
// after a pause of the same length.
type redirectedStreams struct {
	mu sync.Mutex // guards at
	at map[chunk.Incarnation]time.Time
}

func (s *redirectedStreams) add(stream chunk.Incarnation, returned bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, recent := s.at[stream]
	if recent && returned {
		return
	}
	if s.at == nil {
		s.at = map[chunk.Incarnation]time.Time{}
	}
	s.at[stream] = time.Now()
	if !recent {
		go s.expire(stream)
	}
}

// expire forgets a stream after the pause, and calls itself again until then.
func (s *redirectedStreams) expire(stream chunk.Incarnation) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if left := 2*sentAwayFor - time.Since(s.at[stream]); left > 0 {
		time.AfterFunc(left, func() { s.expire(stream) })
	} else {
		delete(s.at, stream)
	}
}

func (s *redirectedStreams) has(stream chunk.Incarnation) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	at, ok := s.at[stream]
	return ok && time.Since(at) <= sentAwayFor
}
