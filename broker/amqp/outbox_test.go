package amqp

import (
	"errors"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// The consumers of a connection share one bound on unacknowledged deliveries. Each ack frees capacity
// for one more.
func TestOutbox_boundsUnsettledDeliveries(t *testing.T) {
	var o outbox
	o.init()
	ch := new(channel)
	for range 6 {
		o.start(&consumer{channel: ch, prefetch: 65535}, true)
	}
	o.take(nil)
	deliver := func() (sent int) {
		for c, credit := o.next(); c != nil; c, credit = o.next() {
			o.served(c, ch.delivered+1, make([]chunk.Offset, credit), false, false)
			ch.delivered += uint64(credit)
			sent += credit
		}
		return sent
	}
	if sent := deliver(); sent != unsettledMax {
		t.Fatalf("%d deliveries are sent", sent)
	}
	o.end(ch.consumers[0], nil) // so only another consumer can use the credit of its deliveries
	o.settle(ch, settlement{tag: 10, multiple: true}, func(*consumer, chunk.Offset) {})
	if sent := deliver(); sent != 10 {
		t.Errorf("%d deliveries follow 10 acks", sent)
	}
}

// A connection stops reading when too many messages wait behind one late confirm. That confirm
// frees it.
func TestOutbox_boundsMessagesBehindALateConfirm(t *testing.T) {
	var o outbox
	o.init()
	stopped := &wait.Waiter{Stopping: make(chan struct{}), Gauge: new(atomic.Int64)}
	close(stopped.Stopping)
	ch := new(channel)
	late := o.expect(ch, 1, false)
	for range unconfirmedMax {
		o.expect(ch, 0, false)
	}
	if frames, _, _ := o.take(nil); len(frames) > 0 || !errors.Is(o.awaitSpace(1<<20, stopped), wait.ErrStopping) {
		t.Fatalf("the reader goes on, or confirms overtake: %x", frames)
	}
	o.finished([]receipt{late}, true)
	if frames, _, _ := o.take(nil); len(frames) == 0 || o.awaitSpace(1<<20, stopped) != nil {
		t.Error("the confirm has not freed the reader")
	}
}
