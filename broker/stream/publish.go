package stream

import (
	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire"
)

// joinedBytesMax bounds the size of joined Publish frames. They share one batch, and one request if
// another node leads the stream. Joining copies bytes, so large frames are not joined.
const joinedBytesMax = 16 << 10

// publish is the way in for messages. It checks the whole frame, copies its entries once into a
// pooled batch, and passes the batch to the leader. The batch comes back through Confirmed or
// Failed. Nothing is allocated or locked per message.
func (s *session) publish(payload []byte) error {
	frame, err := wire.DecodePublish(payload)
	if err != nil {
		return violation{wire.CodeUnknownFrame, err}
	}
	p := s.uses.publisher(frame.PublisherID)
	switch {
	case p == nil:
		s.displaced.noteRefused(&frame, s.handshake.library)
		s.refuseEntries(&frame, 0, wire.CodePublisherDoesNotExist)
		return nil
	case p.hasGap.Load():
		s.refusePaused(p, payload, &frame) // a pause postpones the MetadataUpdate, so its refusals must not wait for that
		// An earlier batch of this publisher was refused, so this frame must not be stored. Send no error, because it
		// could reach the client before the earlier batch's. The MetadataUpdate that follows that error tells the
		// client that all later frames have failed too.
		p.errored.Add(uint64(frame.Count))
		return nil
	}
	received := broker.Uptime()
	isSingle := frame.Count == 1 && len(payload) <= floodFrameBytesMax
	if err := p.flow.Await(func() bool { return p.hasCapacity(len(payload)) }); err != nil {
		return err
	}
	if frame.Accepted > 0 {
		payload = s.frames.JoinPublishes(payload, &frame, joinedBytesMax)
		payload = s.refusePaused(p, payload, &frame) // after the wait, during which the permission may have gone
	}
	if frame.Accepted > 0 {
		b := route.NewBatch(&frame)
		if p.publisherName != "" {
			p.sent.highest.Store(b.IDs[len(b.IDs)-1])
		}
		b.Sink = p
		b.Received = received
		p.flow.Add(b, int(frame.Records))
		p.published.Add(uint64(frame.Accepted))
		if err := p.leader.Publish(b, payload); err != nil {
			p.discard(b)
			return err
		}
		if !isSingle {
			s.flood.end()
		} else if s.flood.add(p, frame.Accepted, received) {
			s.frames.PauseNextRead(floodPause)
		}
	}
	if frame.Accepted < frame.Count {
		p.errored.Add(uint64(frame.Count - frame.Accepted))
		s.refuseEntries(&frame, frame.Accepted, wire.CodePreconditionFailed)
		// A publisher with a deduplication name must end here. If it stored a later batch, the refused entries would
		// count as duplicates when the client resends them.
		if p.publisherName != "" {
			p.hasGap.Store(true)
			s.uses.drop(p.use.stream.Incarnation, allPublishers)
		}
	}
	return nil
}

// hasCapacity reports whether the limits and alarms allow so many bytes now. A closed publisher always
// passes, because its batch fails at once. Blocking it would stop the reading of the connection, on which the client
// may be asking for the new leader.
func (p *publisher) hasCapacity(bytes int) bool {
	all, ledHere := p.flow.Alarms()
	diskIsFull := ledHere && p.leaderIsLocal
	allowed := !all && !diskIsFull && p.flow.BelowLimits(bytes)
	return allowed || p.closed.Load()
}

// discard frees a batch of which the client will hear nothing.
func (p *publisher) discard(b *replication.Batch) {
	p.flow.Answered(b, false)
	p.flow.Told(b)
}

// Confirmed takes back a batch whose entries are all committed. It must not block the replica.
func (p *publisher) Confirmed(b *replication.Batch) { p.out.addOutcome(p, b, nil) }

// Failed takes back a batch of which nothing will be confirmed. It must not block the replica.
func (p *publisher) Failed(b *replication.Batch, err error) {
	if p.publisherName != "" && route.LeavesGap(err) {
		p.hasGap.Store(true) // before a later batch comes
	}
	p.out.addOutcome(p, b, err)
}
