package stream

import (
	"errors"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire"
)

// confirmer turns finished batches into PublishConfirm and PublishError frames. Only the writer
// goroutine uses it.
type confirmer struct {
	socket    *output
	handshake *handshake
	uses      *streamUses
	displaced *displacedPublishers
	stats     *counters

	ids, duplicates []uint64 // scratch
}

// idsKept is the largest capacity of ids that an idle connection keeps.
const idsKept = 16 << 10

// idle releases large scratch buffers.
func (c *confirmer) idle() {
	if cap(c.ids) > idsKept {
		c.ids = nil
		c.duplicates = nil
	}
}

// wantsOutcomes reports whether the client expects confirms and errors for a publisher. It does so even after
// a newer publisher has taken over the deduplication name, until the client uses the id for another one.
func (c *confirmer) wantsOutcomes(p *publisher) bool {
	return !p.closed.Load() || p.displaced.Load() && c.uses.publisher(p.id) == nil
}

// appendOutcomes appends the confirms and errors of finished batches. It merges the confirms of
// one publisher.
func (c *confirmer) appendOutcomes(outcomes []outcome) {
	if len(outcomes) == 0 {
		return
	}
	now := broker.Uptime()
	for i := range outcomes {
		p := outcomes[i].publisher
		b := outcomes[i].batch
		if b == nil {
			continue // merged into an earlier confirm
		}
		if outcomes[i].err != nil {
			c.failed(p, b, outcomes[i].err)
			continue
		}
		// Ask before Flow.Told marks the batch as finished. After that a stopping session may close its publishers,
		// and the confirm would seem unwanted.
		wanted := c.wantsOutcomes(p)
		ids := append(c.ids[:0], b.IDs...)
		p.flow.CountConfirmed(b, now)
		p.flow.Told(b)
		for j := i + 1; j < len(outcomes); j++ {
			if outcomes[j].publisher == p && outcomes[j].err == nil && outcomes[j].batch != nil {
				ids = append(ids, outcomes[j].batch.IDs...)
				p.flow.CountConfirmed(outcomes[j].batch, now)
				p.flow.Told(outcomes[j].batch)
				outcomes[j].batch = nil
			}
		}
		c.ids = ids
		p.confirmed.Add(uint64(len(ids)))
		if wanted {
			c.confirmed(p, ids)
		}
	}
}

// confirmed confirms at least one id. It overwrites ids.
func (c *confirmer) confirmed(p *publisher, ids []uint64) {
	if p.publisherName == "" { // its ids are opaque, and a repeated one is not a duplicate
		c.appendConfirms(p, ids)
		return
	}
	// Clients fail on a frame that names an id twice. So the rising ids are confirmed first, and
	// the duplicates follow in frames of their own. Each of those ends where its ids stop rising.
	rising := ids[:1]
	duplicates := c.duplicates[:0]
	for _, id := range ids[1:] {
		if id > rising[len(rising)-1] {
			rising = append(rising, id)
		} else {
			duplicates = append(duplicates, id)
		}
	}
	c.appendConfirms(p, rising)
	from := 0
	for i, id := range duplicates {
		if i+1 == len(duplicates) || duplicates[i+1] <= id {
			c.appendConfirms(p, duplicates[from:i+1])
			from = i + 1
		}
	}
	c.duplicates = duplicates
}

// appendConfirms appends PublishConfirm frames within the negotiated size.
func (c *confirmer) appendConfirms(p *publisher, ids []uint64) {
	most := wire.ConfirmIDsMax(c.handshake.frameMax)
	for len(ids) > 0 {
		n := min(most, len(ids))
		c.socket.Buf = wire.AppendPublishConfirm(c.socket.Buf, p.id, ids[:n])
		ids = ids[n:]
	}
}

func (c *confirmer) failed(p *publisher, b *replication.Batch, err error) {
	ids := append(c.ids[:0], b.IDs...)
	c.ids = ids
	defer p.flow.Told(b) // last, because it lets a stopping session close its publishers
	p.errored.Add(uint64(len(ids)))
	if errors.Is(err, replication.ErrDisplaced) && !p.closed.Load() { // else the client has closed it
		c.displaced.displace(p)
	}
	if route.OutcomeUnknown(err) {
		c.uses.dropSoon(p)
		return
	}
	if !c.wantsOutcomes(p) {
		return
	}
	code := codeOf(err)
	c.stats.count(code)
	p.flow.CountRefused(len(ids))
	c.socket.Buf = appendErrors(c.socket.Buf, p.id, ids, code, c.handshake.frameMax)
	if p.hasGap.Load() {
		c.uses.drop(p.use.stream.Incarnation, allPublishers) // the MetadataUpdate follows the errors
	}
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
