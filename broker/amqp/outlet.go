package amqp

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// holdMax is how long a batch waits for a leader before it fails. It covers several elections.
	holdMax = 30 * time.Second
	// The pause between two attempts to reach a leader doubles from the first to the last.
	retryFirst, retryLast = 5 * time.Millisecond, 100 * time.Millisecond
)

// outlet takes one connection's messages to the leader of one stream.
//
// An AMQP client knows nothing of leaders, and can't be asked to declare a publisher again. So the
// outlet does that itself, and holds the batches meanwhile. It does so on a goroutine of its own: the
// connection's other streams and its consumers go on. Held batches count as unconfirmed, which
// bounds them. A batch that a leader may have received is never sent again, because the leader may
// have stored it. It fails, and the client decides.
type outlet struct {
	id      int
	stream  chunk.Incarnation
	client  *broker.Client
	out     *outbox
	holders *sync.WaitGroup

	open  *parcel // is being filled; owned by the reader
	lease *lease  // nil without a leader; owned by hold while that runs, and otherwise by the reader

	published, confirmed, errored atomic.Uint64 // messages, for operators

	mu   sync.Mutex          // guards held
	held ring.Queue[*parcel] // hold runs as long as this is not empty
}

// lease is a publisher that is declared with one leader.
type lease struct {
	route.Publisher
	epoch chunk.Epoch
	ended atomic.Bool // the leader has gone, even if the catalog does not show that yet
}

// parcel is a batch on its way, and the batch's Sink.
type parcel struct {
	outlet   *outlet
	name     string // of the stream
	batch    *replication.Batch
	receipts []receipt
	filters  []byte // the memory of batch.Filters
	lease    *lease
	until    time.Time // when it stops waiting for a leader
}

// send passes a parcel on, or holds it.
func (o *outlet) send(p *parcel) {
	if !o.isHolding() && o.leased() && o.pass(p) {
		return
	}
	p.until = time.Now().Add(holdMax)
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.held.Push(p); o.held.Len() == 1 {
		o.holders.Go(o.hold)
	}
}

func (o *outlet) isHolding() bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.held.Len() > 0
}

// leased reports whether the lease is with the stream's present leader.
func (o *outlet) leased() bool {
	stream, exists := o.client.Directory().View().Incarnation(o.stream)
	return o.lease != nil && exists && stream.Epoch == o.lease.epoch && !o.lease.ended.Load() && !o.lease.Lost()
}

// pass gives a parcel to the leader. It returns false if the parcel has not left this node.
func (o *outlet) pass(p *parcel) bool {
	p.lease = o.lease
	if err := o.lease.Publish(p.batch, nil); err != nil {
		p.finish(false)
	}
	return p.lease != nil
}

// hold sends the held parcels as soon as there is a leader.
func (o *outlet) hold() {
	o.mu.Lock()
	for o.held.Len() > 0 {
		p := *o.held.At(0)
		o.mu.Unlock()
		if err := o.deliver(p); err != nil {
			o.client.Lost("published messages have reached no leader", "stream", p.name, "error", err)
			p.finish(false)
		}
		o.mu.Lock()
		o.held.Pop()
	}
	o.held.Release()
	o.mu.Unlock()
}

// deliver tries to pass a parcel on until its time is up, its stream is gone or its connection has ended.
func (o *outlet) deliver(p *parcel) error {
	for pause := retryFirst; ; pause = min(2*pause, retryLast) {
		err := o.renew()
		if err == nil {
			if o.pass(p) {
				return nil
			}
			err = route.ErrNotSent
		}
		if errors.Is(err, route.ErrStreamMissing) || time.Now().After(p.until) {
			return err
		}
		select {
		case <-time.After(pause):
		case <-o.client.Waiter().Closed:
			return err
		}
	}
}

// renew gets a lease with the present leader, unless the outlet has one.
func (o *outlet) renew() error {
	if o.leased() {
		return nil
	}
	o.release()
	publisher, epoch, err := o.client.Declare(o.stream)
	if err == nil {
		o.lease = &lease{Publisher: publisher, epoch: epoch}
	}
	return err
}

func (o *outlet) release() {
	if o.lease != nil {
		o.lease.Close()
		o.lease = nil
	}
}

// Confirmed implements replication.Sink.
func (p *parcel) Confirmed(*replication.Batch) { p.finish(true) }

// Failed implements replication.Sink.
func (p *parcel) Failed(_ *replication.Batch, err error) {
	if route.OutcomeUnknown(err) {
		p.lease.ended.Store(true)
	}
	if errors.Is(err, route.ErrNotSent) {
		p.lease = nil // pass has not returned yet, and sees this
		return
	}
	p.finish(false)
}

func (p *parcel) finish(confirmed bool) {
	o := p.outlet
	count := &o.errored
	if confirmed {
		count = &o.confirmed
	}
	count.Add(uint64(len(p.batch.IDs)))
	o.out.finished(p.receipts, confirmed) // first, so that the confirms are queued when the last batch is gone
	o.client.FinishBatch(p.batch, confirmed)
}
