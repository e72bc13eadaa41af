package amqp

import (
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire/amqp091"
)

// unconfirmedMax bounds the messages of a connection that wait for their confirm. The limit on unconfirmed bytes is
// not enough: it stops counting a message at its commit, but the confirm may still have to wait for an earlier
// message.
const unconfirmedMax = 1 << 17

// confirmStateBytes is the memory charged for each unconfirmed message.
const confirmStateBytes = 8

// confirms are the published messages of a channel that the client has no answer for. They are
// answered in order, so that one frame with the flag multiple covers many.
type confirms struct {
	told    uint64                   // the number of the last answered message
	pending ring.Queue[confirmState] // the messages after that one
	due     bool                     // the channel is in outbox.confirmable
}

// confirmState tracks the streams' answers for one published message.
type confirmState struct {
	streams int32 // how many of its streams have not answered
	failed  bool
}

// receipt names consecutive messages of a channel. The zero receipt stands for a message without a confirm.
type receipt struct {
	channel      *channel
	first, count uint64
}

// appendTo appends a receipt, or joins it to the last one.
func (r receipt) appendTo(receipts []receipt) []receipt {
	if r.channel == nil {
		return receipts
	}
	if n := len(receipts); n > 0 {
		if last := &receipts[n-1]; last.channel == r.channel && last.first+last.count == r.first {
			last.count += r.count
			return receipts
		}
	}
	return append(receipts, r)
}

// expect assigns the next confirm number to a message that is routed to the given number of streams.
func (o *outbox) expect(ch *channel, streams int, failed bool) receipt {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := &ch.confirms
	c.pending.Push(confirmState{int32(streams), failed})
	o.unconfirmed++
	o.confirmIfDueLocked(ch)
	return receipt{ch, c.told + uint64(c.pending.Len()), 1}
}

// finished takes one stream's answer for some messages. It does not block.
func (o *outbox) finished(receipts []receipt, confirmed bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, r := range receipts {
		if r.channel.closed {
			continue
		}
		c := &r.channel.confirms
		for i := range r.count {
			v := c.pending.At(int(r.first + i - c.told - 1))
			v.streams--
			v.failed = v.failed || !confirmed
		}
		o.confirmIfDueLocked(r.channel)
	}
}

func (o *outbox) confirmIfDueLocked(ch *channel) {
	if c := &ch.confirms; !c.due && c.pending.At(0).streams == 0 {
		c.due = true
		o.confirmable = append(o.confirmable, ch)
		wait.Signal(o.wake)
	}
}

// appendConfirmsLocked queues all confirms that are due.
func (o *outbox) appendConfirmsLocked() {
	for _, ch := range o.confirmable {
		c := &ch.confirms
		for c.due = false; c.pending.Len() > 0 && c.pending.At(0).streams == 0; {
			same := *c.pending.At(0)
			n := 0
			for ; c.pending.Len() > 0 && *c.pending.At(0) == same; n++ {
				c.pending.Pop()
			}
			c.told += uint64(n)
			o.unconfirmed -= n
			if same.failed {
				o.appendLocked(ch.id, &amqp091.BasicNack{DeliveryTag: c.told, Multiple: n > 1})
			} else {
				o.ack = amqp091.BasicAck{DeliveryTag: c.told, Multiple: n > 1}
				o.appendLocked(ch.id, &o.ack)
			}
		}
		if c.pending.Len() == 0 && c.pending.Cap() > pendingKept {
			c.pending.Release()
		}
	}
	clear(o.confirmable)
	o.confirmable = o.confirmable[:0]
}

// pendingKept is the largest queue that a channel keeps while it is empty.
const pendingKept = 256
