package broker

import (
	"fmt"
	"sync/atomic"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// referenceMax is the length of the longest reference, of a publisher or a consumer.
const referenceMax = 255

// publisher is one declared publisher. An id that is declared again gets a new publisher, so late
// confirms still find the old one and are dropped.
type publisher struct {
	session   *session
	id        uint8
	reference string
	use       *streamUse
	leader    route.Publisher
	epoch     chunk.Epoch // of that leader
	local     bool        // that leader is on this node

	closed                        atomic.Bool   // the id no longer means this publisher
	fenced                        atomic.Bool   // a newer publisher has taken the reference over
	hasGap                        atomic.Bool   // a batch was refused; see route.LeavesGap
	published, confirmed, errored atomic.Uint64 // entries, for operators
}

// publishers are the publishers of one connection.
type publishers struct {
	session *session
	byID    map[uint8]*publisher // guarded by session.mu
}

func (ps *publishers) find(id uint8) *publisher {
	ps.session.mu.Lock()
	defer ps.session.mu.Unlock()
	return ps.byID[id]
}

func (ps *publishers) declare(q *wire.DeclarePublisher) error {
	if s := ps.session; s.reply(q, q.Correlation, ps.add(q)) {
		s.recheckUnless(s.access.may(catalog.Write, q.Stream))
	}
	return nil
}

// add makes its checks in RabbitMQ's order, so that clients get the same codes.
func (ps *publishers) add(q *wire.DeclarePublisher) error {
	s := ps.session
	s.mu.Lock()
	count, idInUse, referenceInUse := len(ps.byID), ps.byID[q.PublisherID] != nil, false
	for _, p := range ps.byID {
		referenceInUse = referenceInUse || p.reference == q.Reference && p.use.stream.Name == q.Stream
	}
	s.mu.Unlock()
	switch {
	case s.broker.flow.alarm.Load(), s.broker.flow.diskAlarm.Load() && s.ledHere(q.Stream):
		return route.ErrAlarm
	case count >= s.config.Publishers:
		return fmt.Errorf("%w: stream.publishers_per_connection is %d", errTooMany, s.config.Publishers)
	case !s.access.may(catalog.Write, q.Stream):
		return errAccess
	case len(q.Reference) > referenceMax:
		return errReferenceTooLong
	case idInUse:
		return errPublisherInUse
	case q.Reference != "" && referenceInUse:
		return errReferenceInUse
	}
	defer s.quota.EndReservation()
	if err := s.quota.ReserveChannel(s.broker.directory.View()); err != nil {
		return err
	}
	_, err := awaitStream(s, func() (*publisher, error) { return ps.open(q) })
	return err
}

// ledHere reports whether this node leads a stream of the connection's virtual host.
func (s *session) ledHere(name string) bool {
	stream, ok := s.broker.directory.View().Stream(s.access.vhost, name)
	return ok && string(stream.Leader.Node) == s.config.NodeName
}

// open declares the publisher with the stream's leader, and registers it.
func (ps *publishers) open(q *wire.DeclarePublisher) (*publisher, error) {
	s := ps.session
	leader, err := s.leader(q.Stream)
	if err != nil {
		return nil, err
	}
	use, err := s.uses.reserve(q.Stream)
	if err != nil {
		return nil, err
	}
	stream := leader.Stream.Incarnation
	p := &publisher{session: s, id: q.PublisherID, reference: q.Reference, use: use, epoch: leader.Stream.Epoch}
	p.local = string(leader.Stream.Leader.Node) == s.config.NodeName
	if p.leader, err = leader.Declare(q.Reference, func() { s.uses.drop(stream, lostPublishers) }); err != nil {
		s.uses.cancel(use)
		return nil, err
	}
	if !s.uses.attach(use, func() { ps.byID[p.id] = p; use.publishers++ }) {
		p.leader.Close()
		return nil, route.ErrStreamMissing
	}
	s.fenced.forget(func(old *publisher) bool {
		return old.id == p.id || old.reference == p.reference && old.use.stream.Name == q.Stream
	})
	s.broker.stats.publishers.Add(1)
	s.quota.ChannelOpened()
	// An election may have begun before the publisher was registered.
	if now, ok := s.broker.directory.View().Incarnation(stream); !ok || now.Epoch != p.epoch {
		ps.remove(p)
		return nil, route.ErrUnavailable
	}
	return p, nil
}

func (ps *publishers) delete(q *wire.DeletePublisher) error {
	code := wire.CodePublisherDoesNotExist
	if p := ps.find(q.PublisherID); p != nil && ps.remove(p) {
		code = wire.CodeOK
	}
	ps.session.fenced.forget(func(old *publisher) bool { return old.id == q.PublisherID })
	ps.session.respond(q.Key(), q.Correlation, code)
	return nil
}

// remove frees a publisher's id and closes it. It returns false if it was removed already.
func (ps *publishers) remove(p *publisher) bool {
	ps.session.mu.Lock()
	taken := ps.takeLocked(p.use, func(other *publisher) bool { return other == p })
	if taken != nil {
		ps.session.uses.pruneLocked(p.use)
	}
	ps.session.mu.Unlock()
	ps.close(taken...)
	return taken != nil
}

// takeLocked frees the ids of the selected publishers of a stream, and returns them for close.
func (ps *publishers) takeLocked(use *streamUse, selected func(*publisher) bool) (taken []*publisher) {
	for id, p := range ps.byID {
		if p.use == use && selected != nil && selected(p) {
			delete(ps.byID, id)
			use.publishers--
			taken = append(taken, p)
		}
	}
	return taken
}

func (ps *publishers) close(taken ...*publisher) {
	for _, p := range taken {
		p.closed.Store(true)
		p.leader.Close()
		wait.Signal(ps.session.flow.room)
		ps.session.broker.stats.publishers.Add(-1)
		ps.session.quota.ChannelClosed()
	}
}

// fence removes a publisher whose reference was taken over.
func (ps *publishers) fence(p *publisher) {
	p.fenced.Store(true)
	ps.session.fenced.add(p) // before the id is free, so that the next declaration finds the entry
	if !ps.remove(p) {
		ps.session.fenced.forget(func(old *publisher) bool { return old == p })
	}
}

// wantsOutcomes reports whether the client expects confirms and errors for this publisher. It does
// so even after the publisher was fenced, until it uses the id for another one.
func (p *publisher) wantsOutcomes() bool {
	return !p.closed.Load() || p.fenced.Load() && p.session.publishers.find(p.id) == nil
}
