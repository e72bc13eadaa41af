package broker

import (
	"math"
	"strings"
	"time"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// No offset comes before 0, so QueryOffset answers "no offset" for a consumer that was rewound to the start
// (tracking.AtStart). Many applications then subscribe at "next", and would skip all that they
// should repeat. This file starts such a subscription at the first message. Some clients always answer "next" when
// they become their group's active member, so a member starts after the group's stored offset instead.
// A named consumer of the Java client stores its start; see library.tracksByName.
//
// Other starts stay as they are, because they must work without a leader.

// openReader opens a subscription's reader. name is its property of that name, or empty.
func (s *session) openReader(sub *subscription, name string, from wire.OffsetSpec) (*segstore.Reader, route.Start, error) {
	spec := specOf(from)
	consumerName := s.uses.takeReference(sub.use, name)
	if spec.Kind == segstore.Next && consumerName != "" {
		var err error
		spec, err = awaitLeader(&s.streams, func() (segstore.Spec, error) { return s.insteadOfNext(sub, consumerName) })
		if err != nil {
			return nil, route.Start{}, err
		}
	}
	reader, start, err := s.streams.openReader(sub.relay, spec)
	start.Requested = spec.Offset
	if err == nil && spec.Kind == segstore.AtOffset {
		s.checkStartAhead(sub, spec.Offset)
	}
	if resumed := from.Type == wire.OffsetNext && spec.Kind == segstore.AtOffset; resumed && err == nil {
		_, end := sub.relay.Committed()
		start.Trims = spec.Offset < end || start.Ahead
	}
	return reader, start, err
}

// insteadOfNext asks the leader where a consumer starts that has asked for "next".
func (s *session) insteadOfNext(sub *subscription, consumerName string) (segstore.Spec, error) {
	leader, err := s.streams.leader(sub.use.stream.Name)
	if err != nil {
		return segstore.Spec{}, err
	}
	upgraded := s.broker.directory.View().Agreed() >= catalog.Release06
	resumes := sub.member != nil && upgraded
	query := leader.QueryOffset
	if resumes {
		query = func(group string) (chunk.Offset, bool, error) { return leader.Resume(group, sub.member.lastAsked()) }
	}
	asked := time.Now()
	stored, known, err := query(consumerName)
	if isNew := err == nil && !known; isNew && sub.member == nil && upgraded && s.handshake.library.tracksByName {
		resumes = true
		stored, known, err = leader.Resume(consumerName, asked)
	}
	switch {
	case err != nil:
		return segstore.Spec{}, err
	case known && stored == tracking.AtStart:
		return segstore.Spec{Kind: segstore.First}, nil
	case known && resumes:
		return segstore.Spec{Kind: segstore.AtOffset, Offset: min(stored, math.MaxInt64) + 1}, nil
	}
	return segstore.Spec{Kind: segstore.Next}, nil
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
