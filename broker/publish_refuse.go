package broker

import "github.com/millrace/millrace/wire"

// This file turns away Publish frames before they reach the leader.

// refusedID is the first publishing id that a named publisher has sent without the permission to write.
type refusedID struct {
	id      uint64
	pending bool // the publisher has not returned to it
}

// turnsAway reports whether a frame must not be stored, and then answers it as far as that is safe.
//
// A named publisher can't just go on when its permission is back (permissions_pause.go). Suppose that id 5 was refused,
// and 6 is already on its way. If 6 were stored, the resent 5 would be confirmed as a duplicate, and lost. So later
// ids are refused until the publisher returns to 5. One that lets its library number the messages never returns. Once the
// pause is over, it ends as after any gap, and the library declares it again.
func (s *session) turnsAway(p *publisher, frame *wire.Publish) bool {
	state := p.use.writes.state.Load()
	overtakes := p.refused.pending && firstID(frame) > p.refused.id
	switch {
	case state == forbidden:
		if p.publisherName != "" && !p.refused.pending && frame.Count > 0 {
			p.refused = refusedID{id: firstID(frame), pending: true}
		}
		s.refuseEntries(frame, 0, wire.CodeAccessRefused)
	case overtakes && state == resuming:
		s.refuseEntries(frame, 0, wire.CodeAccessRefused)
	case overtakes:
		p.hasGap.Store(true)
		s.uses.drop(p.use.stream.Incarnation, allPublishers) // without an error, so that the library resends this frame
	default:
		p.refused.pending = p.refused.pending && frame.Count == 0
		if !p.hasGap.Load() {
			return false
		}
		// An earlier batch of this publisher was refused, so this frame must not be stored. Send no error, because it
		// could reach the client before the earlier batch's. The MetadataUpdate that follows that error tells the
		// client that all later frames have failed too.
	}
	p.errored.Add(uint64(frame.Count))
	return true
}

// firstID returns 0 for a frame without entries.
func firstID(frame *wire.Publish) uint64 {
	entries := frame.Entries()
	entry, _ := entries.Next()
	return entry.PublishingID
}

// refuseEntries sends a PublishError for the frame's entries from the index from on.
func (s *session) refuseEntries(frame *wire.Publish, from int, code wire.ResponseCode) {
	ids := make([]uint64, 0, frame.Count-from)
	entries := frame.Entries()
	for i := range frame.Count {
		entry, ok := entries.Next()
		if !ok {
			break
		}
		if i >= from {
			ids = append(ids, entry.PublishingID)
		}
	}
	s.broker.stats.count(code)
	s.broker.stats.errored.Add(uint64(len(ids)))
	s.out.answerRaw(func(frames []byte) []byte {
		return appendErrors(frames, frame.PublisherID, ids, code, s.handshake.frameMax)
	})
}
