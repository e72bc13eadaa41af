package broker

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

const (
	// turnBytes is how much one subscription may send before the next has its turn. One chunk always fits.
	turnBytes = 64 << 10
	// skippedBytes is what a chunk counts as if the filter skips it, since reading it took time too.
	skippedBytes = 1 << 10
	// copiedBytesMax is the size up to which copying a chunk is cheaper than another I/O vector.
	copiedBytesMax = 4 << 10
	// readersKept is the number of subscriptions up to which a connection's readers keep their
	// read-ahead between turns. Each holds 128 KiB for as long as the client does not read.
	readersKept = 8
	// Some clients need each sub-batch in a chunk of its own, so they get a stored chunk in parts. Their readers may
	// use 1/sharedPart of the node's connection memory to keep such chunks between turns. Beyond that limit, a reader
	// fetches its chunk again for each turn.
	sharedPart = 4
	// overtakenEvery limits how often the log reports that retention deleted a subscription's unread messages.
	overtakenEvery = time.Minute
)

// deliverer turns chunks into Deliver frames. Only the writer goroutine uses it.
type deliverer struct {
	socket      *output
	handshake   *handshake
	uses        *streamUses
	out         *outbox // decides whose turn it is; see schedule.go
	groups      *groups
	stats       *counters
	roundBytes  int
	memory      *admission.Budget
	sharedBytes *atomic.Int64                    // of the node; see sharedPart
	admit       func(shared any, bytes int) bool // reserves the memory for a large delivery
}

// deliver is the way out for messages. The ready subscriptions take turns to add chunks to the
// writer's round, the output of its next write. more is true if the round filled up before they
// were done. All wait while one waits for memory.
func (d *deliverer) deliver() (more bool, err error) {
	for taken, most := 0, d.socket.RoundBytes(d.roundBytes); taken < most && !d.socket.Full(); {
		sub, credit, seen := d.out.next()
		if sub == nil {
			d.socket.Release() // the subscription that waited may have ended
			return false, nil
		}
		n, err := d.serve(sub, credit, seen)
		if err != nil {
			return false, err
		}
		if d.socket.EndTurn() {
			d.out.favour(sub)
			return false, nil
		}
		taken += n
	}
	return true, nil
}

// serve gives one subscription its turn. It returns only errors of the socket. An error of the log
// ends just this subscription.
func (d *deliverer) serve(sub *subscription, credit int, seen uint64) (bytes int, err error) {
	used, skipped, atEnd, caughtUp := 0, 0, false, false
	broken := d.prepare(sub)
	reader := sub.reader // sub.reader may be replaced as soon as the turn is over
	stale := sub.member != nil && d.groups.isStale()
	if stale || broken != nil || sub.start.Ahead || d.awaitsLastChunk(sub) {
		credit, atEnd = 0, true
	}
	for most := d.socket.RoundBytes(turnBytes); used < credit && bytes < most && !d.socket.Full(); {
		commit, _ := sub.relay.Committed()
		expected := reader.Offset()
		view, ok, failure := d.next(reader, commit)
		if errors.Is(failure, segstore.ErrNotAdmitted) {
			break
		}
		if errors.Is(failure, segstore.ErrNotReady) {
			atEnd = true // the reader's Wake queues it again
			caughtUp = false
			break
		}
		caughtUp = reader.CaughtUp(commit)
		if jumps := reader.Jumps(); jumps != sub.jumps && ok {
			d.overtaken(sub, jumps, expected, view.Header.BaseOffset)
		}
		if failure != nil || !ok {
			broken, atEnd = failure, true
			break
		}
		skip := sub.filtered && !sub.matcher.Matches(view.Header.FilterAlgorithm, view.Filter())
		sub.progress.pass(&view.Header, skip)
		if skip {
			view.Release()
			skipped++
			bytes += skippedBytes
			continue
		}
		used++
		bytes += wire.DeliverV2HeadSize + chunk.ClientHeaderLength + int(view.Header.DataLength)
		if err = d.add(sub, view); err != nil {
			break
		}
	}
	if sub.filtered {
		d.stats.filterSent.Add(uint64(used))
		d.stats.filterSkipped.Add(uint64(skipped))
	}
	if !sub.start.Ahead { // a placeholder has read nothing
		sub.readTo.Store(int64(reader.Offset()))
	}
	reader.KeepShared(d.sharedBytes, d.memory.Max()/sharedPart)
	if used == credit || d.socket.Tight() || d.uses.subscriptionCount() > readersKept {
		reader.Rest()
	}
	switch {
	case d.out.served(sub, used, seen, atEnd, caughtUp):
		reader.Close()
	case broken != nil:
		d.uses.fail(sub, broken)
	case stale && !d.groups.isStale():
		// The node regained contact with the cluster during this turn. A subscription can't be resumed while its turn
		// runs, so resume it now.
		d.out.resume(sub)
	}
	return bytes, err
}

// next returns the next chunk, or the next part of it for a client that can't read it whole.
func (d *deliverer) next(reader *segstore.Reader, commit chunk.LSN) (segstore.View, bool, error) {
	reader.Admit = d.admit
	if d.handshake.unshared.Load() {
		return reader.NextUnshared(commit)
	}
	return reader.Next(commit)
}

// prepare readies a subscription's reader for its turn. The reader is a placeholder while the
// replica lags behind the start position, and prepare replaces it once the replica is there.
func (d *deliverer) prepare(sub *subscription) error {
	wake := sub.reader.Wake
	if wake == nil {
		wake = func() { d.out.advanced(sub.use) }
		sub.reader.Wake = wake
		_, sub.firstEnd = sub.relay.Committed()
	}
	if !sub.start.Ahead {
		return nil
	}
	reader, err := sub.start.Attach(sub.relay, wake)
	if reader != nil {
		sub.reader.Close()
		sub.reader = reader
		sub.start.Ahead = false
		return d.prepare(sub)
	}
	if errors.Is(err, segstore.ErrNotReady) {
		return nil
	}
	return err
}

// awaitsLastChunk reports whether a subscription must wait until the last committed chunk has been looked up on disk.
// Each delivery names that chunk, and applications take the one in their first delivery as the stream's end. With a
// value from before the subscription began, they would stop too early.
func (d *deliverer) awaitsLastChunk(sub *subscription) bool {
	last := &sub.use.last
	if !d.handshake.deliverV2.Load() || max(last.Next, sub.reader.Offset()) >= sub.firstEnd {
		return false
	}
	return last.Update(sub.relay, sub.reader.Wake) && last.Next < sub.firstEnd
}

// overtaken records that retention deleted messages before the subscription read them. It goes on
// at the first remaining chunk. As with RabbitMQ, the client sees only a jump in the offsets.
func (d *deliverer) overtaken(sub *subscription, jumps uint64, from, to chunk.Offset) {
	d.stats.overtaken.Add(jumps - sub.jumps)
	sub.jumps = jumps
	if now := time.Now(); now.Sub(sub.loggedAt) >= overtakenEvery {
		sub.loggedAt = now
		sub.log.Info("retention has overtaken a subscription, which goes on at the first message",
			"stream", sub.use.stream.Name, "subscription", sub.id, "from", from, "to", to)
	}
}

// add appends a Deliver frame with the chunk's bytes as they are stored. The frame may exceed the
// negotiated limit: clients accept it, as they do from RabbitMQ.
func (d *deliverer) add(sub *subscription, view segstore.View) error {
	h := &view.Header
	sub.consumed.Add(uint64(h.Records))
	sub.last.Store(int64(h.Next()) - 1)
	d.stats.delivered.Add(uint64(h.Records))
	d.stats.byStream.add(sub.use.stream.Incarnation, uint64(h.Records))
	d.stats.deliveredChunks.Add(1)
	size := chunk.ClientHeaderLength + int(h.DataLength)
	if d.handshake.deliverV2.Load() {
		d.socket.Buf = wire.AppendDeliverV2(d.socket.Buf, sub.id, uint64(sub.committedChunk(h)), size)
	} else {
		d.socket.Buf = wire.AppendDeliverV1(d.socket.Buf, sub.id, size)
	}
	if file, position, length, ok := view.Section(); ok {
		defer view.Release()
		if err := d.socket.Flush(); err != nil {
			return err
		}
		return d.socket.SendFile(file, position, length)
	}
	header, data := view.Delivery()
	d.socket.Buf = append(d.socket.Buf, header...)
	switch {
	case d.socket.Reserved() && len(data) > admission.TightBytes:
		defer view.Release()
		if err := d.socket.Send(data); err != nil {
			return err
		}
		return d.socket.Flush()
	// Without a copy, the whole block or chunk that contains the data would stay in memory.
	case len(data) <= copiedBytesMax, d.handshake.unshared.Load(), d.socket.Tight():
		d.socket.Buf = append(d.socket.Buf, data...)
		view.Release()
	default:
		d.socket.referTo(data, &view)
	}
	return nil
}

// committedChunk returns the base offset of the last committed chunk with messages, as far as this
// node knows. A reader at the tail is delivering that chunk. For other readers it is looked up
// once per advance of the commit, and the old one counts meanwhile. Only the writer calls it.
func (sub *subscription) committedChunk(delivered *chunk.Header) chunk.Offset {
	last := &sub.use.last
	if _, next := sub.relay.Committed(); next > delivered.Next() {
		last.Update(sub.relay, sub.reader.Wake)
	}
	// The answer never falls, although the committed offset may lag behind the commit after a start.
	return max(last.Base, delivered.BaseOffset)
}
