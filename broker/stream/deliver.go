package stream

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// skippedBytes is what a chunk counts as if the filter skips it, since reading it took time too.
	skippedBytes = 1 << 10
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
	client      *broker.Client
	socket      *output
	handshake   *handshake
	uses        *streamUses
	out         *outbox // decides whose turn it is; see deliver_schedule.go
	groups      *groups
	roundLeft   int                              // of Config.DeliverBytes, before the present turn
	sharedBytes *atomic.Int64                    // of the node; see sharedPart
	admit       func(shared any, bytes int) bool // reserves the memory for a large delivery
	cursors     cursor.Keeper
	view        segstore.View // the chunk in hand; a local variable would escape to the heap
}

// deliver is the way out for messages; see socket.Writer.Round.
func (d *deliverer) deliver() (more bool, err error) {
	return d.socket.Round(d.client.Config().DeliverBytes, d.serveNext, d.out.favour)
}

func (d *deliverer) serveNext(roundLeft int) (_ *subscription, bytes int, err error) {
	sub, credit, seen := d.out.next()
	if sub != nil {
		d.roundLeft = roundLeft
		bytes, err = d.serve(sub, credit, seen)
	}
	return sub, bytes, err
}

// turnEnd says how a subscription's turn has ended.
type turnEnd struct {
	bytes    int   // the work that it was
	atEnd    bool  // no chunk is available
	caughtUp bool  // the reader has passed the commit
	broken   error // of the log
}

// serve gives one subscription its turn. It returns only errors of the socket. An error of the log
// ends just this subscription.
func (d *deliverer) serve(sub *subscription, credit int, seen uint64) (bytes int, err error) {
	f := framer{
		socket: d.socket, client: d.client, sub: sub, credit: credit,
		version2: d.handshake.deliverV2.Load(), unshared: d.handshake.unshared.Load(),
	}
	if sub.coalesces {
		f.messagesMax = sub.rate.frameMessages(credit, time.Now())
	}
	end := turnEnd{atEnd: true, broken: d.prepare(sub)}
	reader := sub.reader // sub.reader may be replaced as soon as the turn is over
	waits := d.mustWait(sub)
	switch {
	case waits || end.broken != nil || sub.start.Ahead || d.awaitsLastChunk(sub):
		reader.Rest()
	case sub.filter.Exact() || sub.start.Trims:
		end, err = d.sendMatches(sub, &f)
	case sub.start.Deleted.Before > 0:
		end = d.skipDeleted(sub, f)
	default:
		end, err = d.sendChunks(sub, &f)
	}
	switch {
	case d.out.served(sub, credit-f.credit, seen, end.atEnd, end.caughtUp):
		reader.Close()
	case end.broken != nil:
		d.uses.fail(sub, end.broken)
	case waits && !d.mustWait(sub):
		// The wait ended during this turn. A subscription can't be resumed while its turn runs, so resume it now.
		d.out.resume(sub)
	}
	return end.bytes, err
}

// mustWait reports whether a subscription waits for its permission, or is a member that the other nodes may have replaced.
func (d *deliverer) mustWait(sub *subscription) bool {
	stale := sub.member != nil && d.groups.isStale()
	return stale || sub.use.reads.inEffect()
}

// sendChunks is the turn of a subscription without an expression.
func (d *deliverer) sendChunks(sub *subscription, f *framer) (end turnEnd, err error) {
	reader := sub.reader
	view := &d.view
	commit, streamEnd := sub.consumerLog.Committed()
	var sent, skipped uint64
	merged := false
	for most := d.socket.RoundBytes(socket.TurnBytes); f.canSend() && end.bytes < most && !d.socket.Full() && err == nil; {
		expected := reader.Offset()
		if !d.read(sub, f, commit, &end) {
			break
		}
		h := &view.Header
		if sub.filter.Skips(view) {
			sub.progress.skip(h.Start(), h.Next())
			sub.skipped.Add(uint64(h.Messages()))
			view.Release()
			f.finish()
			skipped++
			end.bytes += skippedBytes
			continue
		}
		if h.Has(chunk.FlagThinned) { // sendMatches goes on from here
			sub.start.Trims = true
			sub.start.Requested = max(sub.start.Requested, expected)
			reader.Unread(h)
			view.Release()
			end.caughtUp = false
			break
		}
		// The stream's last chunk keeps its own frame, because applications know the end by that chunk's id.
		merges := int(h.Records) < f.messagesMax && h.Next() < streamEnd && !reader.InShared() && mergeable(view)
		whole := entryRun{stored: h, first: h.BaseOffset, entries: h.Entries, records: h.Records, data: view.Data}
		extended := merges && f.extend(&whole)
		if !extended && f.credit == 0 {
			reader.Unread(h)
			view.Release()
			end.caughtUp = false
			break
		}
		sub.progress.deliver(h.BaseOffset, h.Next(), !d.handshake.extended && sub.filter.Mixes(view))
		sent++
		end.bytes += frameOverhead + int(h.DataLength)
		switch {
		case extended:
			merged = true
			view.Release()
		case merges:
			f.begin(&whole)
			view.Release()
		default:
			err = f.sendStored(view)
		}
	}
	f.finish()
	if sub.filter.HasValues() {
		d.client.CountDeliveries(sub.use.stream.Incarnation, cursor.Counts{FilterSent: sent, FilterSkipped: skipped})
	}
	// The write of a full round may block. Coalescing fills rounds with little credit, and read-ahead is not counted.
	mayBlock := merged && end.bytes >= d.roundLeft
	d.pause(sub, f.credit == 0 || mayBlock)
	return end, err
}

// read puts the next chunk into d.view, or the next part of it for a client that can't read it whole. If
// there is none, it records why.
func (d *deliverer) read(sub *subscription, f *framer, commit chunk.LSN, end *turnEnd) (ok bool) {
	reader := sub.reader
	expected := reader.Offset()
	reader.Admit = d.admit
	var err error
	switch {
	case f.credit == 0: // only a small chunk can extend the last frame
		reader.Admit = func(any, int) bool { return false }
		d.view, ok, err = reader.Next(commit)
	case f.unshared:
		d.view, ok, err = reader.NextUnshared(commit)
	default:
		d.view, ok, err = reader.Next(commit)
	}
	if errors.Is(err, segstore.ErrNotAdmitted) || errors.Is(err, segstore.ErrNotReady) {
		end.atEnd = errors.Is(err, segstore.ErrNotReady) // the reader's Wake queues it again
		end.caughtUp = false
		return false
	}
	end.atEnd = !ok
	end.caughtUp = reader.CaughtUp(commit)
	end.broken = err
	if jumps := reader.Jumps(); jumps != sub.jumps && ok {
		d.overtaken(sub, jumps-sub.jumps, expected, d.view.Header.BaseOffset)
	}
	return ok
}

// pause bounds what a subscription's reader keeps until its next turn. long means that this depends on the client.
func (d *deliverer) pause(sub *subscription, long bool) {
	d.view = segstore.View{}
	sub.readTo.Store(int64(sub.reader.Offset()))
	sub.reader.KeepShared(d.sharedBytes, d.client.Config().Memory.Max()/sharedPart)
	if long || d.socket.Tight() || d.uses.subscriptionCount() > readersKept {
		sub.reader.Rest()
	}
}

// prepare readies a subscription's reader for its turn. The reader is a placeholder while the
// replica lags behind the start position, and prepare replaces it once the replica is there.
func (d *deliverer) prepare(sub *subscription) error {
	wake := sub.reader.Wake
	if wake == nil {
		wake = func() { d.out.advanced(sub.use) }
		sub.reader.Wake = wake
		sub.reader.Skips = sub.filter.Skips
		sub.cursor = nil
		_, sub.firstEnd = sub.consumerLog.Committed()
	}
	if !sub.start.Ahead {
		return nil
	}
	reader, err := sub.start.Attach(sub.consumerLog, wake)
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
	return last.Update(sub.consumerLog, sub.reader.Wake) && last.Next < sub.firstEnd
}

// overtaken records that retention deleted messages before the subscription read them. It goes on
// at the first remaining chunk. As with RabbitMQ, the client sees only a jump in the offsets.
func (d *deliverer) overtaken(sub *subscription, jumps uint64, from, to chunk.Offset) {
	d.client.CountDeliveries(sub.use.stream.Incarnation, cursor.Counts{Overtaken: jumps})
	sub.jumps += jumps
	if now := time.Now(); now.Sub(sub.loggedAt) >= overtakenEvery {
		sub.loggedAt = now
		d.client.Log().Info("a subscription skips messages that retention has deleted or that were accepted as lost",
			"stream", sub.use.stream.Name, "subscription", sub.id, "from", from, "to", to)
	}
}

// committedChunk returns the base offset of the last committed chunk with messages, as far as this
// node knows. A reader at the tail is delivering that chunk. For other readers it is looked up
// once per advance of the commit, and the old one counts meanwhile. Only the writer calls it.
func (sub *subscription) committedChunk(delivered *chunk.Header) chunk.Offset {
	last := &sub.use.last
	if _, next := sub.consumerLog.Committed(); next > delivered.Next() {
		last.Update(sub.consumerLog, sub.reader.Wake)
	}
	// The answer never falls, although the committed offset may lag behind the commit after a start.
	return max(last.Base, delivered.ID(), sub.start.Deleted.SkipIn(delivered))
}
