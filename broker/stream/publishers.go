package stream

import (
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// publisher is one declared publisher. An id that is declared again gets a new publisher, so late
// confirms still find the old one and are dropped.
type publisher struct {
	id            uint8
	publisherName string
	use           *streamUse
	leader        route.Publisher
	epoch         chunk.Epoch // of that leader
	leaderIsLocal bool        // that leader is on this node
	slot          slot
	flow          *broker.Flow // counts its batches
	out           *outbox      // takes them back
	sent          sentIDs      // only of a named publisher
	refused       *refusedIDs  // nil until a pause refuses a named publisher; the reader owns it, and sets it under streamUses.mu

	closed    atomic.Bool // the id no longer means this publisher
	displaced atomic.Bool // a newer publisher has taken the reference over
	// hasGap is set once a batch was refused. No later batch may be stored, or the refused one would count as a
	// duplicate when the client resends it.
	hasGap                        atomic.Bool
	orphaned                      atomic.Bool   // the outcome of a batch is unknown, so the publisher will be dropped
	published, confirmed, errored atomic.Uint64 // entries, for operators
}

// close ends a publisher whose id is free already.
func (p *publisher) close() {
	p.closed.Store(true)
	p.leader.Close()
	p.flow.Wake()
	p.slot.free()
}

func (s *session) declarePublisher(q *wire.DeclarePublisher) error {
	if s.reply(q, q.Correlation, s.addPublisher(q, &nameClaim{Claim: tracking.Claim{Instance: tracking.OtherClient}})) {
		s.recheckUnless(s.May(catalog.Write, q.Stream))
	}
	return nil
}

// addPublisher makes its checks in RabbitMQ's order, so that clients get the same codes.
func (s *session) addPublisher(q *wire.DeclarePublisher, claim *nameClaim) error {
	count, idInUse, nameInUse := s.uses.publishersLike(q.PublisherID, q.Reference, q.Stream)
	alarm, _ := s.Flow().Alarms()
	switch {
	case alarm:
		return route.ErrAlarm
	case s.Alarm(q.Stream) != "":
		return errDiskAlarm
	case count >= s.config.Publishers:
		return fmt.Errorf("%w: stream.publishers_per_connection is %d", errTooMany, s.config.Publishers)
	case !s.May(catalog.Write, q.Stream):
		return errAccess
	case len(q.Reference) > tracking.ReferenceLengthMax:
		return errReferenceTooLong
	case idInUse:
		return errPublisherInUse
	case q.Reference != "" && nameInUse:
		return errReferenceInUse
	case s.view().Fenced():
		return catalog.ErrFenced
	}
	defer s.Quota().EndReservation()
	if err := s.Quota().ReserveChannel(s.view()); err != nil {
		return err
	}
	if stream, ok := s.stream(q.Stream); ok && s.Broker().Service(stream).PublishersMove {
		// Don't wait for a leader, because the client will find it sooner through another node.
		_, err := s.openPublisher(q, claim)
		return err
	}
	_, err := s.streams.AwaitStream(func() (*publisher, error) { return s.openPublisher(q, claim) })
	return err
}

// openPublisher declares the publisher with the stream's leader, and registers it.
func (s *session) openPublisher(q *wire.DeclarePublisher, claim *nameClaim) (*publisher, error) {
	leader, err := s.streams.Leader(q.Stream)
	if err != nil {
		return nil, err
	}
	use, err := s.uses.reserve(q.Stream)
	if err != nil {
		return nil, err
	}
	stream := leader.Stream.Incarnation
	p := &publisher{
		id: q.PublisherID, publisherName: q.Reference, use: use, epoch: leader.Stream.Epoch,
		slot: slot{s.Quota(), s.CountPublishers}, flow: s.Flow(), out: &s.out,
	}
	p.leaderIsLocal = string(leader.Stream.Leader.Node) == s.config.NodeName
	if p.leader, err = claim.declare(&leader, q.Reference, func() { s.uses.drop(stream, lostPublishers) }); err != nil {
		s.uses.cancel(use)
		return nil, err
	}
	if !s.uses.addPublisher(p) {
		p.leader.Close()
		return nil, route.ErrStreamMissing
	}
	s.displaced.forget(func(old *publisher) bool {
		return old.id == p.id || old.publisherName == p.publisherName && old.use.stream.Name == q.Stream
	})
	p.slot.take()
	// An election may have begun before the publisher was registered.
	if now, ok := s.view().Incarnation(stream); !ok || now.Epoch != p.epoch {
		s.uses.removePublisher(p)
		return nil, route.ErrUnavailable
	}
	return p, nil
}

func (s *session) deletePublisher(q *wire.DeletePublisher) error {
	code := wire.CodePublisherDoesNotExist
	p := s.uses.publisher(q.PublisherID)
	if removed := p != nil && s.uses.removePublisher(p); removed || s.handshake.library.needsDeletion {
		code = wire.CodeOK
	}
	s.displaced.forget(func(old *publisher) bool { return old.id == q.PublisherID })
	s.respond(q.Key(), q.Correlation, code)
	return nil
}
