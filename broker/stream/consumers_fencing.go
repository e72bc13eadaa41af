package stream

import (
	"fmt"
	"strconv"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/wire"
)

// This file fences consumers that must not go on where they are. The node closes their connections,
// because a MetadataUpdate would not be enough: offsets on their way must not be stored, and only a
// new connection can lead to another site.

var (
	errSwitched = fmt.Errorf("%w: a switch has moved the stream's consumer groups to another site", route.ErrUnavailable)
	errTimeline = fmt.Errorf("%w: the consumer's position belongs to another timeline of the stream", route.ErrUnavailable)
)

// admit reads the timeline that a new subscription asks for, and returns why it is fenced, or nil.
func (s *session) admit(sub *subscription, q *wire.Subscribe) (err error) {
	if text, given := q.Properties.Get(wire.PropertyTimeline); given {
		if sub.timeline, err = strconv.ParseInt(text, 10, 64); err != nil {
			return fmt.Errorf("%w: %s is not a number", catalog.ErrBadArgument, wire.PropertyTimeline)
		}
	}
	if name, given := q.Properties.Get(wire.PropertyUnlessGroup); given {
		if group, ok := s.view().Group(sub.use.stream.VHost, q.Stream, name); ok && len(group.Members) > 0 {
			return errGroupActive
		}
		if s.streams.Router.Subscribed(s.Waiter(), sub.use.stream.Incarnation, name) {
			return errGroupActive
		}
	}
	if stream, ok := s.stream(q.Stream); ok {
		return sub.fence(stream)
	}
	return nil
}

// fence returns why a subscription may not read a stream, or nil.
func (sub *subscription) fence(stream *catalog.Stream) error {
	switch {
	case sub.timeline != 0 && sub.timeline != stream.Timeline().ID:
		return errTimeline
	case sub.member != nil && stream.Mirror.Switched:
		return errSwitched
	}
	return nil
}

// fence returns why one of the connection's subscriptions may not read a stream, or nil.
func (us *streamUses) fence(stream *catalog.Stream) error {
	us.mu.Lock()
	defer us.mu.Unlock()
	for _, sub := range us.subscriptions {
		if sub.use.stream.Incarnation != stream.Incarnation {
			continue
		}
		if err := sub.fence(stream); err != nil {
			return err
		}
	}
	return nil
}

// disconnectIfFenced follows a change of a stream. Any goroutine may call it.
func (s *session) disconnectIfFenced(name string) {
	if stream, ok := s.stream(name); ok {
		if err := s.uses.fence(stream); err != nil {
			s.Log().Info("a consumer's connection is closed", "stream", name, "error", err)
			s.Kill()
		}
	}
}
