package broker

import (
	"strings"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// No offset comes before 0, so QueryOffset answers "no offset" for a consumer that was rewound to the start
// (tracking.AtStart). Many applications then subscribe at "next", and would skip all that they
// should repeat. This file starts such a subscription at the first message. It leaves other starts alone,
// because they must work without a leader.

// openReader opens a subscription's reader. name is its property of that name, or empty.
func (s *session) openReader(sub *subscription, name string, from wire.OffsetSpec) (*segstore.Reader, route.Start, error) {
	stream := sub.use.stream.Name
	spec := specOf(from)
	consumerName := s.uses.takeReference(sub.use, name)
	if spec.Kind == segstore.Next && consumerName != "" {
		atStart, err := awaitLeader(&s.streams, func() (bool, error) { return s.streams.isAtStart(stream, consumerName) })
		if err != nil {
			return nil, route.Start{}, err
		}
		if atStart {
			spec = segstore.Spec{Kind: segstore.First}
		}
	}
	reader, start, err := s.streams.openReader(sub.relay, spec)
	start.Requested = spec.Offset
	return reader, start, err
}

// isAtStart asks the leader whether a reference has the value tracking.AtStart.
func (l *locator) isAtStart(stream, consumerName string) (bool, error) {
	leader, err := l.leader(stream)
	if err != nil {
		return false, err
	}
	offset, known, err := leader.QueryOffset(consumerName)
	return known && offset == tracking.AtStart, err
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
