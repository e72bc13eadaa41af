package stream

import (
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore/chunk"
)

// sendMatches is the turn of a subscription with an expression, in a first chunk that it gets only in part, or among
// thinned chunks. The offsets in a frame are dense.
// Each run of adjacent matches leaves as a chunk at its true offset, so clients need no change. Matches from
// a sub-batch leave as plain messages.
func (d *deliverer) sendMatches(sub *subscription, f *framer) (end turnEnd, err error) {
	if sub.cursor == nil {
		sub.cursor = &cursor.Cursor{Filter: sub.filter, Wake: sub.reader.Wake, Slices: !sub.filter.Exact()}
		sub.cursor.Adopt(sub.consumerLog, sub.reader, &sub.start)
	}
	c := sub.cursor
	began := c.Offset()
	t := d.cursors.Begin(d.socket.RoundBytes(socket.TurnBytes))
	_, streamEnd := sub.consumerLog.Committed()
	var sentEnd chunk.Offset
	for f.canSend() && !t.Over() && end.broken == nil && err == nil && !c.Sliced() {
		var m cursor.Message
		m, end.broken = c.Next(t)
		if m.Records == 0 {
			continue
		}
		r := entryRun{stored: c.Header(), first: m.Offset, entries: 1, records: m.Records, data: m.Raw}
		// Applications stop after the frame that has the id of the stream's last chunk.
		isLastID := r.stored.Next() >= streamEnd && m.Offset == r.stored.ID()
		extended := m.Unreadable == nil && !isLastID && f.extend(&r)
		if !extended && f.credit == 0 {
			c.Unread(&m)
			break
		}
		sentEnd = m.Offset + chunk.Offset(m.Records)
		sub.progress.deliver(m.Offset, sentEnd, false)
		t.Bytes += len(m.Raw)
		if !extended {
			t.Bytes += frameOverhead
			err = d.beginRun(f, &r, m.Unreadable)
		}
	}
	f.finish()
	sub.skipped.Add(t.Skipped)
	if t.SkippedEnd > max(sentEnd, t.JumpedTo) {
		sub.progress.skip(max(began, t.JumpedTo), t.SkippedEnd)
	}
	if t.Counts.Overtaken > 0 {
		d.overtaken(sub, t.Counts.Overtaken, began, t.JumpedTo)
	}
	d.client.CountDeliveries(sub.use.stream.Incarnation, cursor.Counts{FilterSent: t.Counts.FilterSent, FilterSkipped: t.Counts.FilterSkipped})
	sub.readTo.Store(int64(c.Offset()))
	end.bytes = t.Bytes
	end.atEnd = t.AtEnd || end.broken != nil
	end.caughtUp = t.CaughtUp
	d.cursors.End(c)
	if c.Sliced() { // whole chunks cost far less
		d.cursors.Disown(c)
		sub.cursor = nil
		sub.start.Trims = false
	}
	return end, err
}

// beginRun starts a frame with a match. A sub-batch that the node can't unpack may hold matches, and the client
// may know its codec, so it leaves as it is.
func (d *deliverer) beginRun(f *framer, r *entryRun, unreadable error) error {
	if unreadable != nil {
		d.client.Lost("a sub-batch can't be unpacked, so a subscription gets it unfiltered", "stream", f.sub.use.stream.Name, "offset", r.first, "error", unreadable)
	}
	if unreadable != nil || d.cursors.Account.Large(len(r.data)) {
		return f.sendAlone(r)
	}
	f.begin(r)
	return nil
}
