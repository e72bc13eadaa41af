package amqp

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire/amqp091"
)

// phase is a consumer's state in the outbox, which decides whose turn it is to deliver.
//
//	                  credit, new data
//	starting → idle ───────────────────→ queued ─→ running (the writer delivers)
//	             ↑                          ↑         │
//	             └── no credit or no data ──┴── both ─┘
type phase uint8

const (
	starting phase = iota
	idle
	queued
	running
)

// unsettledMax bounds a connection's unsettled deliveries (those without an ack, nack or reject),
// whatever its prefetch counts are.
const unsettledMax = 1 << 18

// start registers a consumer, and queues its consume-ok.
func (o *outbox) start(c *consumer, noWait bool) {
	o.mu.Lock()
	c.id = o.made
	c.live = true
	c.activeAt = time.Now()
	o.made++
	o.consumers[c] = struct{}{}
	o.held += c.bytes
	o.chargeLocked()
	c.channel.consumers = append(c.channel.consumers, c)
	o.starting = append(o.starting, c)
	if !noWait {
		o.appendLocked(c.channel.id, &amqp091.BasicConsumeOK{Tag: c.tag})
	}
	o.mu.Unlock()
	wait.Signal(o.wake)
}

// end stops a consumer's deliveries, and queues a notice after the last of them. The client may
// still settle them. It returns false if the consumer is not live.
func (o *outbox) end(c *consumer, notice amqp091.Method) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !c.live {
		return false
	}
	c.live = false
	if c.retentionCheck != nil {
		c.retentionCheck.Stop()
	}
	switch c.phase {
	case starting:
		o.starting = slices.DeleteFunc(o.starting, c.is)
	case queued:
		o.ready.DeleteFunc(c.is)
	}
	o.forgetIfDoneLocked(c)
	if notice != nil {
		o.appendLocked(c.channel.id, notice)
		wait.Signal(o.wake)
	}
	return true
}

func (c *consumer) is(other *consumer) bool { return c == other }

func (o *outbox) forgetIfDoneLocked(c *consumer) {
	if !c.live && c.phase != running && c.window.unsettled == 0 {
		o.forgetLocked(c)
		c.channel.consumers = slices.DeleteFunc(c.channel.consumers, c.is)
	}
}

func (o *outbox) forgetLocked(c *consumer) {
	delete(o.consumers, c)
	o.held -= c.bytes
}

// stopDeliveries gives no consumer another turn.
func (o *outbox) stopDeliveries() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.stopped = true
}

// consumer returns the live consumer with a tag, or nil.
func (o *outbox) consumer(ch *channel, tag string) *consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, c := range ch.consumers {
		if c.live && c.tag == tag {
			return c
		}
	}
	return nil
}

// consumersOf returns the consumers of a channel, or with nil of all channels.
func (o *outbox) consumersOf(ch *channel) []*consumer {
	o.mu.Lock()
	defer o.mu.Unlock()
	if ch == nil {
		return slices.Collect(maps.Keys(o.consumers))
	}
	return slices.Clone(ch.consumers)
}

func (o *outbox) consumerCount() int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return len(o.consumers)
}

// hasWaited reports whether a consumer has read all that is here, and has been idle for some time.
func (o *outbox) hasWaited(c *consumer, atLeast time.Duration) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return c.phase == idle && c.caughtUp && time.Since(c.activeAt) >= atLeast
}

// advanced queues a consumer whose stream has new committed messages. The replica calls it.
func (o *outbox) advanced(c *consumer) {
	o.mu.Lock()
	c.advanced = true
	c.caughtUp = false
	woken := o.enqueueLocked(c)
	o.mu.Unlock()
	if woken {
		wait.Signal(o.wake)
	}
}

func (o *outbox) creditLocked(c *consumer) int {
	if c.window.awaitsRedelivery() {
		return 0
	}
	return min(c.prefetch-c.window.unsettled, unsettledMax-o.unsettled)
}

// enqueueLocked queues a consumer if it is idle, has credit, and may have something to read.
func (o *outbox) enqueueLocked(c *consumer) bool {
	if c.phase != idle || !c.live || c.caughtUp || o.creditLocked(c) <= 0 {
		return false
	}
	c.phase = queued
	o.ready.Push(c)
	return true
}

// next starts the next consumer's turn. It returns nil if none is ready.
func (o *outbox) next() (c *consumer, credit int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.ready.Len() == 0 || o.stopped {
		return nil, 0
	}
	c = o.ready.Pop()
	c.phase = running
	c.advanced = false
	return c, o.creditLocked(c)
}

// favour gives a consumer the next turn, if it is queued.
func (o *outbox) favour(c *consumer) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for c.phase == queued && c.live && *o.ready.At(0) != c {
		o.ready.Push(o.ready.Pop())
	}
}

// served ends a turn that has sent the offsets, with the delivery tags from firstTag on.
func (o *outbox) served(c *consumer, firstTag uint64, offsets []chunk.Offset, atEnd, caughtUp bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.phase = idle
	c.caughtUp = caughtUp && !c.advanced
	if c.channel.closed {
		return
	}
	for i, offset := range offsets {
		c.window.add(firstTag+uint64(i), offset)
	}
	if len(offsets) > 0 {
		c.activeAt = time.Now()
	}
	c.consumed += uint64(len(offsets))
	o.unsettled += len(offsets)
	o.chargeLocked()
	if !atEnd || c.advanced {
		o.enqueueLocked(c)
	}
	o.forgetIfDoneLocked(c)
}

// skipped follows served if the filter has skipped chunks. It calls moved under the lock, so a consumer that
// has ended can't overwrite the offset of its successor.
func (o *outbox) skipped(c *consumer, t *cursor.Turn, moved func(c *consumer, resumeAt chunk.Offset)) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c.live {
		c.skipped += t.Skipped
		c.window.skip(t.JumpedTo, t.SkippedEnd)
		moved(c, c.window.resumeAt())
	}
}

// settle settles deliveries of a channel, and calls moved under the lock for each consumer that had
// some. It returns false for a tag that is not unsettled. The caller wakes the writer.
func (o *outbox) settle(ch *channel, q settlement, moved func(c *consumer, resumeAt chunk.Offset)) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	from := slices.IndexFunc(ch.consumers, func(c *consumer) bool {
		_, found := c.window.find(q.tag)
		return found
	})
	to := from + 1
	switch {
	case q.multiple && (from >= 0 || q.tag == 0):
		from = 0
		to = len(ch.consumers)
	case from < 0:
		return false
	}
	for i := to - 1; i >= from; i-- { // backwards, because a consumer may leave the list
		c := ch.consumers[i]
		delivering := c.live && !c.window.awaitsRedelivery()
		if count := c.window.settle(q); count > 0 {
			if delivering && c.window.awaitsRedelivery() {
				time.AfterFunc(requeueGrace, c.redeliver)
			}
			c.activeAt = time.Now()
			o.settledLocked(count)
			o.account.Progress(admission.Queued)
			moved(c, c.window.resumeAt())
			o.enqueueLocked(c)
			o.forgetIfDoneLocked(c)
		}
	}
	return true
}

// settledLocked subtracts count from the connection's unsettled deliveries. If those were at their limit, any
// consumer may have stopped for that reason, so it queues all of them again.
func (o *outbox) settledLocked(count int) {
	spent := o.unsettled >= unsettledMax
	o.unsettled -= count
	if spent {
		for c := range o.consumers {
			o.enqueueLocked(c)
		}
	}
}

// describe lists the live consumers.
func (o *outbox) describe() (all []broker.Consumer) {
	for _, c := range o.consumersOf(nil) {
		o.mu.Lock()
		live := c.live
		sentEnd := c.window.sentEnd
		d := broker.Consumer{
			SubscriptionID: c.id, Stream: c.stream.Name, Channel: int(c.channel.id), Prefetch: c.prefetch, ConsumerName: c.consumerName,
			Credits: c.prefetch - c.window.unsettled, Consumed: c.consumed, Offset: int64(sentEnd) - 1, Properties: c.shown, Activity: "up",
			Filter: c.cursor.Filter.String(), Skipped: c.skipped,
		}
		if readTo := max(sentEnd, c.window.doneEnd); readTo > 0 {
			d.Position = &broker.Position{ReadTo: readTo, Done: c.window.holdBack(readTo)}
		} else if scan := c.window.scan; scan.To > 0 {
			d.Position = &broker.Position{ReadTo: scan.To, Done: scan.To, Scan: scan}
		}
		if c.window.unsettled > 0 {
			d.OldestUnacked = new(uint64(c.window.list.At(0).offset))
		}
		o.mu.Unlock()
		if !live {
			continue
		}
		d.Source = c.consumerLog.Source()
		if d.Position != nil { // without the lock, because counting may wait for the disk
			_, next := c.consumerLog.Committed()
			d.Lag = int64(c.consumerLog.Count(d.Position.ReadTo, next))
		}
		all = append(all, d)
	}
	slices.SortFunc(all, func(x, y broker.Consumer) int { return cmp.Compare(x.SubscriptionID, y.SubscriptionID) })
	return all
}
