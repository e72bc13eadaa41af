package stream

import (
	"math"
	"strings"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// This file carries out DecideStart on the stream port. Only "next" needs that, so all other starts work without
// a leader, except in a compact topic.

// openReader opens a subscription's reader. name is its property of that name, or empty. end is what "next" means,
// unless DecideStart says otherwise; see member.takeEnd.
func (s *session) openReader(sub *subscription, name string, from wire.OffsetSpec, end chunk.Offset) (*segstore.Reader, route.Start, error) {
	spec := specOf(from)
	consumerName := s.uses.takeReference(sub.use, name)
	if spec.Kind == segstore.Next && consumerName != "" {
		var err error
		spec, err = s.streams.AskLeader(sub.use.stream.Name, func(leader *route.Target) (segstore.Spec, error) {
			return s.insteadOfNext(leader, sub, consumerName, end)
		})
		if err != nil {
			return nil, route.Start{}, err
		}
	}
	resumed := from.Type == wire.OffsetNext && spec.Kind == segstore.AtOffset
	if spec.Kind == segstore.Next && end != route.AtEnd {
		spec = segstore.Spec{Kind: segstore.AtOffset, Offset: end}
	}
	reader, start, err := s.attachReader(sub.consumerLog, spec)
	start.Requested = spec.Offset
	if err == nil && spec.Kind == segstore.AtOffset {
		s.checkStartAhead(sub, spec.Offset)
	}
	if resumed && err == nil {
		_, committed := sub.consumerLog.Committed()
		start.Trims = spec.Offset < committed || start.Ahead
	}
	return reader, start, err
}

// attachReader opens a reader at the position that the client asks for. If the replica that the ConsumerLog reads has not
// reached it, the reader is a placeholder, which the writer goroutine replaces once the replica has caught up.
func (s *session) attachReader(consumerLog *route.ConsumerLog, spec segstore.Spec) (*segstore.Reader, route.Start, error) {
	var start route.Start
	reader, err := s.streams.AwaitLeader(func() (_ *segstore.Reader, err error) {
		if start, err = s.streams.Router.FindStart(s.Waiter(), consumerLog, spec); err != nil {
			return nil, err
		}
		if start.Ahead {
			return consumerLog.Attach(segstore.Spec{Kind: segstore.AtOffset, Offset: math.MaxInt64})
		}
		return consumerLog.Attach(start.Spec)
	})
	return reader, start, err
}

// kindOf classifies a named subscription.
func (s *session) kindOf(sub *subscription, consumerName string) broker.ConsumerKind {
	switch {
	case s.Broker().Untracked(consumerName):
		return broker.PlainConsumer
	case sub.member != nil:
		return broker.GroupMember
	case !s.handshake.library.tracksByName:
		return broker.PlainConsumer
	}
	return broker.JavaConsumer
}

// insteadOfNext asks the leader where a consumer starts that has asked for "next".
func (s *session) insteadOfNext(leader *route.Target, sub *subscription, consumerName string, end chunk.Offset) (segstore.Spec, error) {
	next := segstore.Spec{Kind: segstore.Next}
	kind := s.kindOf(sub, consumerName)
	p, err := s.queryPosition(leader, sub, kind, consumerName, end)
	if err != nil {
		return next, err
	}
	stored, known := p.WithFirst()
	switch broker.DecideStart(kind, segstore.Next, stored, known) {
	case broker.StartAfterStored:
		return broker.SpecAfter(stored), nil
	case broker.StoreStart:
		return rememberEnd(leader, consumerName)
	case broker.StartAtRemembered:
		if !p.Remembered {
			return rememberEnd(leader, tracking.StartName(consumerName))
		}
		stored, _ = p.WithStart()
		return broker.SpecAfter(stored), nil
	}
	return next, nil
}

// queryPosition is tracking.QueryPosition, except that the leader first stores the start of a group that has just
// looked for an offset. That start is end, unless the remembered start applies to the group.
func (s *session) queryPosition(leader *route.Target, sub *subscription, kind broker.ConsumerKind, consumerName string, end chunk.Offset) (p tracking.Position, err error) {
	p.Untracked = s.Broker().Untracked(consumerName)
	if p.Start, p.Remembered, err = leader.QueryOffset(tracking.StartName(consumerName)); err != nil {
		return p, err
	}
	if start, applies := p.WithFirst(); applies {
		end = tracking.After(start)
	}
	if kind == broker.GroupMember {
		p.Offset, p.Stored, err = leader.Resume(consumerName, sub.member.lastAsked(), end)
	} else {
		p.Offset, p.Stored, err = leader.QueryOffset(consumerName)
	}
	return p, err
}

// rememberEnd stores the stream's end under a name that has no offset, and returns the position that the name holds.
func rememberEnd(leader *route.Target, name string) (segstore.Spec, error) {
	stored, known, err := leader.QueryOffset(name)
	if err != nil || known {
		return broker.SpecAfter(stored), err
	}
	bounds, err := leader.Bounds()
	if err != nil {
		return segstore.Spec{}, err
	}
	stored = tracking.Before(chunk.Offset(bounds.Next))
	return broker.SpecAfter(stored), leader.StoreIfAbsent(name, stored)
}

// noteEndAtJoin records the stream's end for a member that is chosen as it joins. The broker delays its first
// ConsumerUpdate, and "next" must not skip what arrives meanwhile. Without a leader the member joins all the same.
func (s *session) noteEndAtJoin(m *member) {
	asksForNext := m.spec.Type == wire.OffsetNext
	mayAnswerNext := asksForNext || !s.handshake.extended // Millrace's client answers with its start or an offset
	if entry, _ := m.entry(); entry.Role != catalog.Active || !mayAnswerNext {
		return
	}
	var bounds route.Bounds
	leader, err := s.streams.Leader(m.group.Stream)
	if err == nil {
		bounds, err = leader.Bounds()
	}
	if err != nil && asksForNext { // its activation would wait for the leader too
		bounds, err = s.streams.AskLeader(m.group.Stream, (*route.Target).Bounds)
	}
	if err == nil {
		m.setEnd(chunk.Offset(bounds.Next))
	}
}

// noteHiddenStart records the reference whose start the stream's latest QueryOffset has answered with
// "no offset". It is empty after any other answer.
func (us *streamUses) noteHiddenStart(stream chunk.Incarnation, consumerName string) {
	us.mu.Lock()
	defer us.mu.Unlock()
	if use := us.byStream[stream]; use != nil {
		use.hiddenStart = strings.Clone(consumerName)
	}
}

// takeReference returns a subscription's name, or else the reference from noteHiddenStart. That one
// counts only once, because other consumers may share the connection.
func (us *streamUses) takeReference(use *streamUse, name string) string {
	us.mu.Lock()
	defer us.mu.Unlock()
	if name == "" || name == use.hiddenStart {
		name = use.hiddenStart
		use.hiddenStart = ""
	}
	return name
}
