package stream

import (
	"cmp"
	"errors"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
	"github.com/millrace/millrace/wire"
)

// The commands in this file ask a replica, which route.Target reaches on this node or another.
// Most run under query (session_dispatch.go), which retries them and turns errors into response codes.

// queryPublisherSequence answers the last publishing id of a publisher name, or 0. The leader checks with
// a quorum first, and the connection's other commands wait meanwhile.
func (s *session) queryPublisherSequence(q *wire.QueryPublisherSequence) error {
	sequence, err := s.streams.AwaitLeader(func() (uint64, error) { return s.lastPublishingID(q.Stream, q.Reference) })
	switch {
	case err == nil:
		s.out.answer(&wire.QueryPublisherSequenceResponse{Correlation: q.Correlation, Code: wire.CodeOK, Sequence: sequence})
	case s.handshake.library.ignoresSequenceErrors && codeOf(err) == wire.CodeStreamNotAvailable:
		return violation{wire.CodeStreamNotAvailable, err}
	default:
		s.refuse(q, err)
	}
	return nil
}

// lastPublishingID accepts the write permission too, because libraries ask before they publish.
func (s *session) lastPublishingID(stream, publisherName string) (uint64, error) {
	if !s.MaySee(stream) {
		return 0, errAccess
	}
	leader, err := s.streams.Leader(stream)
	if err != nil || publisherName == "" || len(publisherName) > tracking.ReferenceLengthMax { // such a name has no sequence
		return 0, err
	}
	return leader.Sequence(publisherName)
}

func (s *session) queryOffset(q *wire.QueryOffset) (wire.Command, error) {
	if !s.May(catalog.Read, q.Stream) {
		return nil, errAccess
	}
	leader, err := s.streams.Leader(q.Stream)
	if err != nil {
		return nil, err
	}
	s.uses.usedOffsets(leader.Stream)
	if len(q.Reference) > tracking.ReferenceLengthMax {
		return nil, route.ErrNoOffset // StoreOffset drops such references
	}
	consumerName := cmp.Or(q.Reference, emptyConsumerName)
	s.uses.accessed(leader.Stream.Incarnation, consumerName)
	offset, known, err := leader.QueryOffset(consumerName)
	var hidden string
	if offset == tracking.AtStart && !s.handshake.extended {
		known = false
		hidden = consumerName
	}
	s.uses.noteHiddenStart(leader.Stream.Incarnation, hidden)
	if err == nil && !known {
		return nil, route.ErrNoOffset
	}
	return &wire.QueryOffsetResponse{Correlation: q.Correlation, Code: wire.CodeOK, Offset: uint64(offset)}, err
}

// askReplicas is Locator.AskReplicas for a stream that the user may read.
func (s *session) askReplicas[A any](stream string, ask func(*route.Target) (A, error)) (answer A, err error) {
	if !s.May(catalog.Read, stream) {
		return answer, errAccess
	}
	return s.streams.AskReplicas(stream, ask)
}

// readableBounds takes the end of a cleaned stream only from a confirmed leader. With an outdated end, a reader of another
// replica would stop before the only remaining value of some keys.
func readableBounds(t *route.Target) (route.Bounds, error) {
	if t.Stream.Cleaned() {
		if err := t.Confirm(); err != nil {
			return route.Bounds{}, errors.Join(route.ErrUnavailable, err)
		}
	}
	return t.Readable()
}

// streamStats answers -1 for the chunks of an empty stream. If retention has emptied the stream,
// it still answers the last offset.
func (s *session) streamStats(q *wire.StreamStats) (wire.Command, error) {
	bounds, err := s.askReplicas(q.Stream, readableBounds)
	stats := []wire.Stat{
		{Name: wire.StatFirstChunkID, Value: bounds.First},
		{Name: wire.StatLastChunkID, Value: bounds.Last},
		{Name: wire.StatCommittedChunkID, Value: bounds.Last},
		{Name: wire.StatCommittedOffset, Value: bounds.Next - 1},
	}
	if stream, ok := s.stream(q.Stream); ok {
		stats = append(stats,
			wire.Stat{Name: wire.StatIncarnation, Value: int64(stream.Incarnation)},
			wire.Stat{Name: wire.StatReadTo, Value: s.uses.readTo(stream.Incarnation)})
		if timeline := stream.Timeline(); s.handshake.extended {
			stats = append(stats, wire.Stat{Name: wire.StatTimeline, Value: timeline.ID})
			if timeline.Forked {
				stats = append(stats, wire.Stat{Name: wire.StatForked, Value: 1})
			}
			if end := stream.Gaps.End(); end > 0 {
				stats = append(stats, wire.Stat{Name: wire.StatGapEnd, Value: int64(end)})
			}
		}
		if stream.Mirrored() {
			stats = append(stats, wire.Stat{Name: wire.StatMirror, Value: 1})
		}
		if stream.Cleaned() {
			stats = append(stats, wire.Stat{Name: wire.StatCompacted, Value: 1})
		}
		if stream.Fenced {
			stats = append(stats, wire.Stat{Name: wire.StatFenced, Value: 1})
		}
	}
	return &wire.StreamStatsResponse{Correlation: q.Correlation, Code: wire.CodeOK, Stats: wire.StatsOf(stats...)}, err
}

// resolveOffsetSpec answers where a subscription would start.
func (s *session) resolveOffsetSpec(q *wire.ResolveOffsetSpec) (wire.Command, error) {
	offset, err := s.askReplicas(q.Stream, func(t *route.Target) (chunk.Offset, error) { return t.ResolveReadable(specOf(q.Offset)) })
	return &wire.ResolveOffsetSpecResponse{Correlation: q.Correlation, Code: wire.CodeOK, Offset: uint64(offset)}, err
}
