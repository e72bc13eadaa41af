package amqp

import (
	"cmp"
	"errors"
	"slices"
	"sort"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// holdMax is how long a batch waits for a leader before it fails. It covers several elections.
	holdMax = 30 * time.Second
	// answersWait is how long an outlet waits for the answers of a former leader. One that is alive
	// has usually answered before its successor is known.
	answersWait = time.Second
	// The pause between two attempts to reach a leader doubles from the first to the last.
	retryFirst, retryLast = 5 * time.Millisecond, 100 * time.Millisecond
)

// outlet takes one connection's messages to the leader of one stream.
//
// An AMQP client knows nothing of leaders, and can't be asked to declare a publisher again. So the
// outlet does that itself, and holds the batches meanwhile. It does so on a goroutine of its own: the
// connection's other streams and its consumers go on. Held batches count as unconfirmed, which
// bounds them.
//
// A batch that may be in a log is never sent again. It fails, and the client decides. But a leader
// that hands over or stops returns the batches that it has not written, and those go to the next
// leader. They are older than the held ones, so the outlet waits for the old leader's answers first.
type outlet struct {
	id      int
	stream  chunk.Incarnation
	client  *broker.Client
	out     *outbox
	holders *sync.WaitGroup

	open *parcel // is being filled; owned by the reader
	sent uint64  // numbers the parcels; owned by the reader

	published, confirmed, errored atomic.Uint64 // messages, for operators

	mu      sync.Mutex // guards the fields below, and those of its leases
	lease   *lease     // nil without a leader
	held    []*parcel  // by number
	holding bool       // hold runs; the reader passes nothing on meanwhile
	closed  bool
}

// lease is a publisher that is declared with one leader.
type lease struct {
	route.Publisher
	epoch    chunk.Epoch
	ended    bool          // the leader has gone, even if the catalog does not show that yet
	flying   int           // parcels without an answer
	answered chan struct{} // gets a token when flying falls to 0
}

// parcel is a batch on its way, and the batch's Sink.
type parcel struct {
	outlet   *outlet
	number   uint64
	name     string // of the stream
	batch    *replication.Batch
	receipts []receipt
	filters  []byte // the memory of batch.Filters
	lease    *lease
	until    time.Time // when it stops waiting for a leader; zero until it is first held
}

// send passes a parcel on, or holds it.
func (o *outlet) send(p *parcel) {
	o.sent++
	p.number = o.sent
	stream, _ := o.client.Directory().View().Incarnation(o.stream)
	o.mu.Lock()
	direct := !o.holding && o.boardLocked(p, stream)
	if !direct {
		o.holdLocked(p)
	}
	o.mu.Unlock()
	if direct {
		p.pass()
	}
}

// boardLocked gives a parcel the lease, if that is with the stream's present leader. pass must follow.
func (o *outlet) boardLocked(p *parcel, stream *catalog.Stream) bool {
	l := o.lease
	if l == nil || stream == nil || stream.Epoch != l.epoch || l.ended || l.Lost() {
		return false
	}
	l.flying++
	p.lease, p.batch.Unstored = l, false
	return true
}

func (p *parcel) pass() {
	if err := p.lease.Publish(p.batch, nil); err != nil {
		p.Failed(p.batch, err)
	}
}

func (o *outlet) holdLocked(p *parcel) {
	if p.until.IsZero() {
		p.until = time.Now().Add(holdMax)
	}
	at := sort.Search(len(o.held), func(i int) bool { return o.held[i].number > p.number })
	o.held = slices.Insert(o.held, at, p)
	if !o.holding {
		o.holding = true
		o.holders.Go(o.hold)
	}
}

// hold sends the held parcels as soon as there is a leader.
func (o *outlet) hold() {
	defer o.releaseIfClosed()
	for pause := retryFirst; o.passHeld(); pause = min(2*pause, retryLast) {
		err := o.renew()
		if err == nil && !o.passHeld() {
			return
		}
		deadline := time.Now()
		if errors.Is(err, route.ErrStreamMissing) || errors.Is(err, replication.ErrMirror) || !o.sleep(pause, nil) {
			deadline = deadline.Add(holdMax)
		}
		o.expire(deadline, cmp.Or(err, route.ErrUnavailable))
	}
}

// sleep returns false if the connection has ended.
func (o *outlet) sleep(limit time.Duration, wake <-chan struct{}) bool {
	select {
	case <-time.After(limit):
	case <-wake:
	case <-o.client.Waiter().Closed:
		return false
	}
	return true
}

// passHeld passes parcels on while the lease lasts. If none is left it returns false, and hold must end.
func (o *outlet) passHeld() (more bool) {
	for {
		stream, _ := o.client.Directory().View().Incarnation(o.stream)
		o.mu.Lock()
		more = len(o.held) > 0
		if o.holding = more; !more || !o.boardLocked(o.held[0], stream) {
			o.mu.Unlock()
			return more
		}
		p := o.held[0]
		o.held[0], o.held = nil, o.held[1:]
		o.mu.Unlock()
		p.pass()
	}
}

// expire fails the held parcels whose time is up at the deadline.
func (o *outlet) expire(deadline time.Time, cause error) {
	var late []*parcel
	o.mu.Lock()
	o.held = slices.DeleteFunc(o.held, func(p *parcel) bool {
		if deadline.Before(p.until) {
			return false
		}
		late = append(late, p)
		return true
	})
	o.mu.Unlock()
	for _, p := range late {
		o.client.Lost("published messages have reached no leader", "stream", p.name, "error", cause)
		p.finish(false)
	}
}

// renew ends the lease, and gets one with the present leader. While hold runs, nothing else changes the lease.
func (o *outlet) renew() error {
	if old := o.lease; old != nil {
		old.Close() // first, because the leader's node then returns what an alarm holds there
		for until := time.Now().Add(answersWait); !o.retire(old, !time.Now().Before(until)); {
			if !o.sleep(time.Until(until), old.answered) {
				until = time.Now()
			}
		}
	}
	publisher, epoch, err := o.client.Declare(o.stream)
	if err == nil {
		o.mu.Lock()
		o.lease = &lease{Publisher: publisher, epoch: epoch, answered: make(chan struct{}, 1)}
		o.mu.Unlock()
	}
	return err
}

// retire drops the lease if all its parcels are answered, or anyway.
func (o *outlet) retire(old *lease, anyway bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if old.flying == 0 || anyway {
		o.lease = nil
	}
	return o.lease == nil
}

// close lets no parcel be held again, and ends the lease once nothing is held.
func (o *outlet) close() {
	o.mu.Lock()
	o.closed = true
	o.mu.Unlock()
	o.releaseIfClosed()
}

func (o *outlet) releaseIfClosed() {
	o.mu.Lock()
	l := o.lease
	release := o.closed && !o.holding && l != nil
	if release {
		o.lease = nil
	}
	o.mu.Unlock()
	if release {
		l.Close()
	}
}

// Confirmed implements replication.Sink.
func (p *parcel) Confirmed(*replication.Batch) {
	p.landed(false)
	p.finish(true)
}

// Failed implements replication.Sink. ErrDisplaced says that renew has just closed the lease.
func (p *parcel) Failed(_ *replication.Batch, err error) {
	if held := p.landed(route.OutcomeUnknown(err) || errors.Is(err, replication.ErrDisplaced)); !held {
		p.finish(false)
	}
}

// landed takes a leader's answer. It holds the parcel again if that keeps the order, and stores nothing twice.
func (p *parcel) landed(leaderGone bool) (held bool) {
	o, l := p.outlet, p.lease
	o.mu.Lock()
	defer o.mu.Unlock()
	l.ended = l.ended || leaderGone
	if l.flying--; l.flying == 0 {
		wait.Signal(l.answered)
	}
	if held = leaderGone && p.batch.Unstored && o.lease == l && !o.closed; held {
		o.holdLocked(p)
	}
	return held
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
