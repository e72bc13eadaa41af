package stream

import (
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/tracking"
)

// This file handles a store of offset 0 by a library that has storesZero.
//
// Its timer stores 0 whenever a query finds no offset, which is also the answer for tracking.AtStart. An application
// that has handled message 0 sends the same frame, and the library sends it only once. So the broker can neither
// trust that store nor drop it. It keeps this rule instead:
//
//	P2  The automatic 0 costs at most message 0 of a start at the first message, and the broker's own delay costs nothing.
//
//	the name has an offset          the 0 is a rewind, and is stored
//	the stream is empty             it is dropped
//	a group awaits its activation   it is postponed, or the member would find it and start at 1
//	no group, and AtStart           AtStart stays as the remembered start, because the library takes 0 for "no offset"

// withholdsZero reports whether a store of offset 0 must not be made now. Without a leader it drops the store, which
// repeats one message, whereas a lost start would skip a backlog.
func (o *offsetStore) withholdsZero(stream, consumerName string) bool {
	withheld, err := o.streams.AskLeader(stream, func(leader *route.Target) (bool, error) {
		if !o.client.May(catalog.Read, stream) && !o.uses.subscribed(leader.Stream.Incarnation) {
			return false, errAccess
		}
		return o.protectStart(leader, consumerName)
	})
	return withheld || err != nil
}

// protectStart carries out the table above.
func (o *offsetStore) protectStart(leader *route.Target, consumerName string) (withheld bool, _ error) {
	stored, known, err := leader.QueryOffset(consumerName)
	if hasOffset := known && stored != tracking.AtStart; err != nil || hasOffset {
		return false, err
	}
	if bounds, err := leader.Bounds(); err != nil || bounds.Next == 0 {
		return true, err
	}
	view := o.client.view()
	if _, grouped := view.Group(o.client.VHost(), leader.Stream.Name, consumerName); grouped {
		return o.streams.Router.PostponeZero(o.streams.Waiter, leader.Stream.Incarnation, consumerName), nil
	}
	if !known {
		return false, nil
	}
	return false, leader.StoreIfAbsent(tracking.StartName(consumerName), tracking.AtStart)
}

// postponeZero reports whether the group waits for this member, which has read nothing in its activation. A member that
// stands by notes the store too, because a rebalance may give it the first activation.
func (m *member) postponeZero() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	entry, present := m.entry()
	m.zeroPostponed = !m.reading
	return m.zeroPostponed && present && entry.Role != catalog.Waiting
}

// takeZero reports whether a store has waited for the member's start.
func (m *member) takeZero() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	postponed := m.zeroPostponed
	m.zeroPostponed = false
	return postponed
}

// storeZero makes up for a postponed store, unless the group has an offset by now. Like any store, it may get lost.
func (s *session) storeZero(m *member) {
	leader, err := s.streams.Leader(m.group.Stream)
	if err != nil {
		return
	}
	if stored, known, _ := leader.QueryOffset(m.group.Name); !known {
		_ = leader.StoreIfAbsent(m.group.Name, 0)
	} else if stored == tracking.AtStart && leader.StoreOffset(m.group.Name, 0) == nil {
		_, _, _ = leader.QueryOffset(m.group.Name) // waits for the store, which must precede the member's own
	}
}
