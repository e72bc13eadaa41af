package stream

import (
	"errors"

	"github.com/millrace/millrace/wire"
)

// This file refuses messages before they reach the leader.

var errResentTooLate = errors.New("a named publisher has resent a refused message after a later one; it must resend in order, or under a new publishing id")

// refusePaused answers the entries that a present or past pause keeps from the leader, and removes them from the frame.
// It returns the remaining payload.
func (s *session) refusePaused(p *publisher, payload []byte, frame *wire.Publish) []byte {
	state := p.use.writes.current()
	if state != forbidden && p.refused == nil {
		return payload
	}
	if p.refused == nil && p.publisherName != "" {
		s.uses.trackRefusals(p)
	}
	var denied, late []uint64
	payload = frame.DeleteAccepted(payload, func(e wire.Entry) bool {
		code := wire.CodeAccessRefused
		if p.refused != nil {
			code = p.refused.judge(idsOf(e), state)
		}
		switch code {
		case wire.CodeAccessRefused:
			denied = append(denied, e.PublishingID)
		case wire.CodePreconditionFailed:
			late = append(late, e.PublishingID)
		}
		return code != wire.CodeOK
	})
	p.errored.Add(uint64(len(denied) + len(late)))
	if len(denied) > 0 {
		s.refuseIDs(p.id, denied, wire.CodeAccessRefused)
	}
	if len(late) > 0 {
		s.refuseIDs(p.id, late, wire.CodePreconditionFailed)
		s.Warn(errResentTooLate, "stream", p.use.stream.Name, "publisher", p.publisherName, "id", late[0])
	}
	return payload
}

// trackRefusals gives a named publisher its refusedIDs, and charges the connection for them.
func (us *streamUses) trackRefusals(p *publisher) {
	us.mu.Lock()
	defer us.mu.Unlock()
	p.refused = new(refusedIDs)
	if p.published.Load() > 0 {
		p.refused.next = p.sent.highest.Load() + 1
	}
	us.chargeLocked()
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
	s.refuseIDs(frame.PublisherID, ids, code)
}

func (s *session) refuseIDs(publisherID uint8, ids []uint64, code wire.ResponseCode) {
	s.port.stats.count(code)
	s.Flow().CountRefused(len(ids))
	s.out.answerRaw(func(frames []byte) []byte {
		return appendErrors(frames, publisherID, ids, code, s.handshake.frameMax)
	})
}
