package broker

import (
	"errors"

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
func (ps *publishers) publish(payload []byte) error {
	frame, err := wire.DecodePublish(payload)
	if err != nil {
		return violation{wire.CodeUnknownFrame, err}
	}
	s, p := ps.session, ps.find(frame.PublisherID)
	switch {
	case p == nil:
		ps.refuseEntries(&frame, 0, wire.CodePublisherDoesNotExist)
		return nil
	case p.hasGap.Load():
		p.errored.Add(uint64(frame.Count))
		ps.refuseEntries(&frame, 0, wire.CodeStreamNotAvailable)
		return nil
	}
	received := uptime()
	if err := s.flow.awaitRoom(p); err != nil {
		return err
	}
	if frame.Accepted > 0 {
		payload = s.frames.JoinPublishes(payload, &frame, joinedBytesMax)
		b := route.NewBatch(&frame)
		b.Sink, b.Received = p, received
		s.flow.add(b)
		p.published.Add(uint64(frame.Accepted))
		s.broker.stats.published.Add(uint64(frame.Records))
		if err := p.leader.Publish(b, payload); err != nil {
			s.flow.release(b)
			return err
		}
	}
	if frame.Accepted < frame.Count {
		p.errored.Add(uint64(frame.Count - frame.Accepted))
		ps.refuseEntries(&frame, frame.Accepted, wire.CodePreconditionFailed)
		if p.reference != "" { // see route.LeavesGap
			p.hasGap.Store(true)
			s.uses.drop(p.use.stream.Incarnation, allPublishers)
		}
	}
	return nil
}

// refuseEntries sends a PublishError for the frame's entries from the index from on.
func (ps *publishers) refuseEntries(frame *wire.Publish, from int, code wire.ResponseCode) {
	s := ps.session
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

// appendErrors appends PublishError frames of at most frameMax bytes.
func appendErrors(frames []byte, publisher uint8, ids []uint64, code wire.ResponseCode, frameMax uint32) []byte {
	most := wire.PublishErrorIDsMax(frameMax)
	for len(ids) > 0 {
		n := min(most, len(ids))
		frames = wire.AppendPublishError(frames, publisher, ids[:n], code)
		ids = ids[n:]
	}
	return frames
}

// Confirmed takes back a batch whose entries are all committed. It must not block the replica.
func (p *publisher) Confirmed(b *replication.Batch) { p.session.out.addOutcome(p, b, nil) }

// Failed takes back a batch of which nothing will be confirmed. It must not block the replica.
func (p *publisher) Failed(b *replication.Batch, err error) {
	if p.reference != "" && route.LeavesGap(err) {
		p.hasGap.Store(true) // before a later batch comes
	}
	p.session.out.addOutcome(p, b, err)
}

// appendOutcomes appends the confirms and errors of finished batches. It merges the confirms of
// one publisher.
func (w *writer) appendOutcomes(outcomes []outcome) {
	if len(outcomes) == 0 {
		return
	}
	now, times := uptime(), &w.session.broker.stats.confirmTimes
	for i := range outcomes {
		p, b := outcomes[i].publisher, outcomes[i].batch
		if b == nil {
			continue // merged into an earlier confirm
		}
		if outcomes[i].err != nil {
			w.failed(p, b, outcomes[i].err)
			continue
		}
		ids := append(w.ids[:0], b.IDs...)
		times.observe(now-b.Received, len(b.IDs))
		w.session.flow.release(b)
		for j := i + 1; j < len(outcomes); j++ {
			if outcomes[j].publisher == p && outcomes[j].err == nil && outcomes[j].batch != nil {
				ids = append(ids, outcomes[j].batch.IDs...)
				times.observe(now-outcomes[j].batch.Received, len(outcomes[j].batch.IDs))
				w.session.flow.release(outcomes[j].batch)
				outcomes[j].batch = nil
			}
		}
		w.ids = ids
		w.confirmed(p, ids)
	}
}

// confirmed confirms at least one id. It overwrites ids.
func (w *writer) confirmed(p *publisher, ids []uint64) {
	w.session.broker.stats.confirmed.Add(uint64(len(ids)))
	p.confirmed.Add(uint64(len(ids)))
	if !p.wantsOutcomes() {
		return
	}
	if p.reference == "" { // its ids are opaque, and a repeated one is not a duplicate
		w.appendConfirms(p, ids)
		return
	}
	// Clients fail on a frame that names an id twice. So the rising ids are confirmed first, and
	// the duplicates follow in frames of their own. Each of those ends where its ids stop rising.
	rising, duplicates := ids[:1], w.duplicates[:0]
	for _, id := range ids[1:] {
		if id > rising[len(rising)-1] {
			rising = append(rising, id)
		} else {
			duplicates = append(duplicates, id)
		}
	}
	w.appendConfirms(p, rising)
	from := 0
	for i, id := range duplicates {
		if i+1 == len(duplicates) || duplicates[i+1] <= id {
			w.appendConfirms(p, duplicates[from:i+1])
			from = i + 1
		}
	}
	w.duplicates = duplicates
}

// appendConfirms appends PublishConfirm frames within the negotiated size.
func (w *writer) appendConfirms(p *publisher, ids []uint64) {
	most := wire.ConfirmIDsMax(w.session.handshake.frameMax)
	for len(ids) > 0 {
		n := min(most, len(ids))
		w.socket.Buf = wire.AppendPublishConfirm(w.socket.Buf, p.id, ids[:n])
		ids = ids[n:]
	}
}

func (w *writer) failed(p *publisher, b *replication.Batch, err error) {
	ids := append(w.ids[:0], b.IDs...)
	w.ids = ids
	w.session.flow.release(b)
	p.errored.Add(uint64(len(ids)))
	if errors.Is(err, replication.ErrFenced) && !p.closed.Load() { // else the client has closed it
		w.session.publishers.fence(p)
	}
	if !p.wantsOutcomes() || route.OutcomeUnknown(err) {
		return
	}
	code := codeOf(err)
	w.session.broker.stats.count(code)
	w.session.broker.stats.errored.Add(uint64(len(ids)))
	w.socket.Buf = appendErrors(w.socket.Buf, p.id, ids, code, w.session.handshake.frameMax)
	if p.hasGap.Load() {
		w.session.uses.drop(p.use.stream.Incarnation, allPublishers) // the MetadataUpdate follows the errors
	}
}
