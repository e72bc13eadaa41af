package broker

import (
	"time"

	"github.com/millrace/millrace/broker/route"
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
	// overtakenEvery limits how often the log reports that one subscription was overtaken.
	overtakenEvery = time.Minute
)

// deliver is the way out for messages. The ready subscriptions take turns to add chunks to the
// writer's round. more is true if the round filled up before they were done.
func (w *writer) deliver() (more bool, err error) {
	most := w.session.config.DeliverBytes
	for taken := 0; taken < most && !w.socket.Full(); {
		sub, credit, seen := w.session.out.next()
		if sub == nil {
			return false, nil
		}
		n, err := w.serve(sub, credit, seen)
		if err != nil {
			return false, err
		}
		taken += n
	}
	return true, nil
}

// serve gives one subscription its turn. It returns only errors of the socket. An error of the log
// ends just this subscription.
func (w *writer) serve(sub *subscription, credit int, seen uint64) (bytes int, err error) {
	used, skipped, atEnd, caughtUp := 0, 0, false, false
	broken := sub.startIfReached()
	reader := sub.reader // sub.reader may be replaced as soon as the turn is over
	stale := sub.member != nil && w.session.broker.groups.isStale()
	if stale || broken != nil || sub.start.Ahead {
		credit, atEnd = 0, true
	}
	for used < credit && bytes < turnBytes && !w.socket.Full() {
		commit, _ := sub.replica.Committed()
		expected := reader.Offset()
		view, ok, failure := reader.Next(commit)
		caughtUp = reader.LSN() > commit
		if jumps := reader.Jumps(); jumps != sub.jumps && ok {
			sub.overtaken(jumps, expected, view.Header.BaseOffset)
		}
		if failure != nil || !ok {
			broken, atEnd = failure, true
			break
		}
		if sub.filtered && !sub.matcher.Matches(view.Header.FilterAlgorithm, view.Filter()) {
			view.Release()
			skipped++
			bytes += skippedBytes
			continue
		}
		used++
		bytes += wire.DeliverV2HeadSize + chunk.ClientHeaderLength + int(view.Header.DataLength)
		if err = w.add(sub, view); err != nil {
			break
		}
	}
	if sub.filtered {
		w.session.broker.stats.filterSent.Add(uint64(used))
		w.session.broker.stats.filterSkipped.Add(uint64(skipped))
	}
	if used == credit || w.session.subscriptions.count() > readersKept {
		reader.Rest()
	}
	switch {
	case w.session.out.served(sub, used, seen, atEnd, caughtUp):
		reader.Close()
	case broken != nil:
		sub.fail(broken)
	case stale && !w.session.broker.groups.isStale():
		w.session.out.resume(sub) // groups.watch could not resume it during its turn
	}
	return bytes, err
}

// startIfReached opens the real reader once a lagging replica has reached the subscription's start.
func (sub *subscription) startIfReached() error {
	if !sub.start.Ahead || !route.Reached(sub.replica, sub.start.Spec) {
		return nil
	}
	reader, err := sub.replica.Attach(sub.start.Spec)
	if err != nil {
		return err
	}
	sub.reader.Close()
	sub.reader, sub.start.Ahead = reader, false
	return nil
}

// overtaken records that retention deleted messages before the subscription read them. It goes on
// at the first remaining chunk. As with RabbitMQ, the client sees only a jump in the offsets.
func (sub *subscription) overtaken(jumps uint64, from, to chunk.Offset) {
	s := sub.session
	s.broker.stats.overtaken.Add(jumps - sub.jumps)
	sub.jumps = jumps
	if now := time.Now(); now.Sub(sub.loggedAt) >= overtakenEvery {
		sub.loggedAt = now
		s.broker.config.Log.Info("retention has overtaken a subscription, which goes on at the first message",
			"connection", s.name, "stream", sub.use.stream.Name, "subscription", sub.id, "from", from, "to", to)
	}
}

// add appends a Deliver frame with the chunk's bytes as they are stored. The frame may exceed the
// negotiated limit: a chunk can't be split, and clients accept it.
func (w *writer) add(sub *subscription, view segstore.View) error {
	h := &view.Header
	sub.consumed.Add(uint64(h.Records))
	sub.last.Store(int64(h.BaseOffset) + int64(h.Entries) - 1)
	w.session.broker.stats.delivered.Add(uint64(h.Records))
	w.session.broker.stats.deliveredChunks.Add(1)
	size := chunk.ClientHeaderLength + int(h.DataLength)
	if w.session.handshake.deliverV2.Load() {
		w.socket.Buf = wire.AppendDeliverV2(w.socket.Buf, sub.id, uint64(sub.use.committedChunk(sub.replica, h)), size)
	} else {
		w.socket.Buf = wire.AppendDeliverV1(w.socket.Buf, sub.id, size)
	}
	if file, position, length, ok := view.Section(); ok {
		defer view.Release()
		if err := w.flush(); err != nil {
			return err
		}
		return w.socket.SendFile(file, position, length)
	}
	header, data := view.Delivery()
	w.socket.Buf = append(w.socket.Buf, header...)
	if len(data) <= copiedBytesMax {
		w.socket.Buf = append(w.socket.Buf, data...)
		view.Release()
		return nil
	}
	w.socket.Refer(data)
	w.views = append(w.views, view)
	return nil
}

// committedChunk returns the base offset of the last committed chunk with messages, as far as this
// node knows. A reader at the tail is delivering that chunk. For other readers it is looked up
// once per advance of the commit. Only the writer calls it.
func (use *streamUse) committedChunk(replica Replica, delivered *chunk.Header) chunk.Offset {
	_, next := replica.Committed()
	switch {
	case next <= delivered.Next():
		return delivered.BaseOffset
	case next != use.committedNext:
		reader, err := replica.Attach(segstore.Spec{Kind: segstore.Last})
		if err != nil {
			return delivered.BaseOffset
		}
		use.committedBase, use.committedNext = reader.Offset(), next
		reader.Close()
	}
	return use.committedBase
}
