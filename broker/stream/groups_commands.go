package stream

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// This file handles the commands of single active consumers. Those with the same stream and name
// are the members of a group, of which one reads at a time. groups_members.go has their states.

var (
	errGroupUnknown = errors.New("the metadata did not say in time whether the consumer is in its group")
	errNoUpdate     = errors.New("the client did not answer ConsumerUpdate")
)

func (s *session) newMember(sub *subscription, q *wire.Subscribe) (*member, error) {
	name, named := q.Properties.Get(propertyName)
	if !named {
		return nil, errNameMissing
	}
	if err := catalog.GroupName(name); err != nil {
		return nil, err
	}
	if _, service := s.Service(sub.use.stream.Incarnation); service.CutOff {
		return nil, route.ErrUnavailable // a join would block the connection, and might succeed after the client has given up
	}
	instance, err := s.instanceOf(q)
	if err != nil {
		return nil, err
	}
	m := &member{
		sub: sub, instance: instance, partition: catalog.Plain, spec: q.Offset, endAtJoin: route.AtEnd, awaitsJoins: s.handshake.library.joinsFirst,
		group: catalog.GroupRef{VHost: s.VHost(), Stream: q.Stream, Name: name},
		id:    catalog.MemberAt(s.config.NodeName, s.Name(), q.SubscriptionID),

		directory: s.Directory(), out: &s.out, updates: &s.updates, replaced: s.closeReplaced,
		fail: func(cause error) { s.uses.fail(sub, cause) },
	}
	if super, ok := q.Properties.Get(propertySuperStream); ok {
		m.partition = s.view().PartitionIndex(s.VHost(), super, q.Stream)
	}
	return m, nil
}

// memberNameBytesMax bounds how much of a connection's name the metadata keeps for each member.
const memberNameBytesMax = 100

// instanceOf returns zero unless the client has sent a member id.
func (s *session) instanceOf(q *wire.Subscribe) (catalog.Instance, error) {
	id, ok := q.Properties.Get(wire.PropertyMember)
	if !ok {
		return catalog.Instance{}, nil
	}
	count, _ := q.Properties.Get(wire.PropertyMemberJoins)
	joins, err := strconv.ParseUint(count, 10, 64)
	if err != nil {
		return catalog.Instance{}, fmt.Errorf("%w: %s is not a number", catalog.ErrBadArgument, wire.PropertyMemberJoins)
	}
	user := s.Login().Identity()
	name := s.handshake.properties["connection_name"]
	instance := catalog.Instance{
		ID: strings.Clone(id), User: user.Name, ByToken: user.ByToken(), Joins: joins,
		ConnectionName: strings.ToValidUTF8(name[:min(len(name), memberNameBytesMax)], ""),
	}
	return instance, instance.Check()
}

// joinGroup adds a new member to its group. errGroupUnknown must end the connection, because this node
// and the catalog could otherwise disagree about the members.
func (s *session) joinGroup(sub *subscription) error {
	m := sub.member
	answer := make(chan error, 1)
	s.port.groups.add(m)
	s.Directory().ChangeGroups([]catalog.GroupChange{m.change(catalog.Join)}, func(_ int, err error) { answer <- err })
	err, interrupted := wait.For(s.Waiter(), answer, time.After(s.config.RequestTimeout))
	_, refused := errors.AsType[*catalog.Refusal](err)
	switch {
	case errors.Is(interrupted, wait.ErrTimeout):
		return errGroupUnknown
	case interrupted != nil:
		return interrupted
	case refused:
		s.port.groups.remove(m)
		if s.uses.takeSubscription(sub) {
			s.uses.release(sub)
		}
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", errGroupUnknown, err)
	}
	s.noteEndAtJoin(m)
	if s.uses.subscription(sub.id) != sub { // it was dropped during the waits
		if s.exists(sub.use.stream.Incarnation) {
			return route.ErrUnavailable // for example, the replica has moved; the client may retry
		}
		return route.ErrStreamMissing
	}
	return nil
}

// consumerUpdateAnswered takes the answer to a ConsumerUpdate. It ignores an unknown correlation id.
func (s *session) consumerUpdateAnswered(q *wire.ConsumerUpdateResponse) error {
	m := s.updates.find(q.Correlation)
	if m == nil {
		return nil
	}
	stage, ok := m.answered(q.Correlation)
	if !ok {
		return nil
	}
	if q.Code != wire.CodeOK {
		s.Log().Debug("a client answered ConsumerUpdate with an error, which changes nothing", "subscription", m.sub.id, "code", q.Code)
	}
	if stage == activating {
		s.activate(m, q.Offset)
	} else {
		s.awaitStores(m.sub)
		m.stopped()
	}
	m.reconcile()
	return nil
}

// awaitStores waits for the offsets that this node holds for the streams of single active consumers. Call it before they stop being active.
func (s *session) awaitStores(subs ...*subscription) {
	var streams []chunk.Incarnation
	for _, sub := range subs {
		if sub != nil && sub.member != nil {
			streams = append(streams, sub.use.stream.Incarnation)
		}
	}
	s.streams.AwaitStores(streams...)
}

// activate starts a member's deliveries at the position that the client has answered.
func (s *session) activate(m *member, from wire.OffsetSpec) {
	if from.Type == wire.OffsetNone {
		from = m.spec
	}
	if subscribed := specOf(m.spec); subscribed.Kind == segstore.AtOffset && from.Type != wire.OffsetAt {
		s.checkStartAhead(m.sub, subscribed.Offset) // the Java client still drops what precedes that offset
	}
	reader, at, err := s.openReader(m.sub, m.group.Name, from, m.takeEnd())
	if err == nil && m.takeZero() {
		s.storeZero(m)
	}
	if err != nil {
		m.fail(err)
	} else if !m.activate(reader, at) {
		reader.Close()
	}
}

// closeOverdue closes the connection of a member that does not answer, because its group is waiting.
// Any goroutine may call it.
func (s *session) closeOverdue(m *member) {
	s.port.stats.unanswered.Add(1)
	s.Log().Warn("a single active consumer did not answer in time; its connection is closed, and the next member takes over",
		"stream", m.group.Stream, "group", m.group.Name, "subscription", m.sub.id,
		"error", errNoUpdate, "limit", s.config.ConsumerUpdateTimeout)
	s.Kill()
}

// closeReplaced closes the connection of a member whose client has given it up. Any goroutine may call it.
func (s *session) closeReplaced(m *member) {
	s.Log().Info("a single active consumer has subscribed again; its old connection is closed", "stream", m.group.Stream, "group", m.group.Name)
	s.Kill()
}
