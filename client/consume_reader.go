package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// reader reads one stream or partition for Consume or ConsumeBatch.
//
// The handler does not run in the connection's callbacks. The broker's request to hand a partition
// over would wait there behind every chunk on its way, and the broker would give up on us. So
// chunks are copied to a queue, and credit bounds that queue.
//
// A named reader is a single active consumer, and the time for which it is active is an activation. Its queued chunks
// are void once its activation or its subscription has ended, because another member of the group may be reading them.
type reader struct {
	client       *Client
	stream, name string
	options      BatchOptions
	ranBefore    bool // see partitions
	worker       *worker
	ahead        *readAhead              // nil for Consume
	stop         context.CancelCauseFunc // ends Consume

	consumer   *ReliableConsumer
	activation atomic.Uint64 // rises whenever one begins or ends
	active     atomic.Bool
	jumps      jumps
	lastQueued atomic.Pointer[received] // without its delivery; only for a named reader with a filter
	watching   sync.WaitGroup           // for watchHandler, watchUndelivered and watchDrain
	steps      atomic.Uint64            // odd between beginCall and endCall
	out        bool                     // an outage was logged
	// checkpoint is the lowest Checkpoint.Next that the application can have, unless it has lost results. Unlike
	// position, it does not pass the messages that a filter has skipped.
	checkpoint atomic.Uint64

	closing  wait.Mutex // guards closed and closeErr
	closed   bool
	closeErr error

	mu       wait.Mutex // held while the handler runs; guards what follows
	position position.Position
	// unconfirmed lists the messages after position that Consume has handled, but whose sends it has not awaited.
	unconfirmed []handled
	blocked     bool // one of those sends has failed, so position stays
	// via is the subscription that delivered the last handled message. It is nil once the next member is active.
	via *Consumer
	// assigned is the session whose activation options.Rebalanced was told of, or nil.
	assigned *session
}

// handled is a message, and what its handler has sent.
type handled struct {
	offset uint64
	via    *Consumer
	sends  []*Confirmation
}

// received is a chunk that waits for the handler.
type received struct {
	reader     *reader
	activation uint64
	via        *Consumer
	delivery   *Delivery
	// skippedTo takes the place of a delivery. The filter has skipped all further messages below it.
	skippedTo uint64
}

func (c received) sameActivation(other received) bool {
	return c.activation == other.activation && c.via == other.via
}

// returnCredit asks for another chunk.
func (s *Consumer) returnCredit() {
	if !s.ended.Load() { // else its id may have been reused
		s.Credit(1)
	}
}

const (
	// readerCredit is how many chunks of a stream may be on their way or queued, besides those of readAhead.
	readerCredit = 10
	logNoBroker  = "the consumer has no broker and keeps trying"
	// forever is a timeout that never expires.
	forever = 100 * 365 * 24 * time.Hour
)

func (r *reader) subscribe(ctx context.Context, of *routes, self member) error {
	cfg := ConsumerConfig{
		Stream: r.stream, Offset: r.options.Start, Credit: r.options.credit(), ManualCredit: true,
		Expression: r.options.Filter, Properties: r.options.filterProperties(),
		Deliver: func(d *Delivery) { r.enqueue(ctx, d) }, Ended: r.stop, Rewound: r.rewound,
	}
	how := Recovery{Patience: r.client.timeout(forever), startsInOutage: true, awaitsToken: true}
	if r.name != "" {
		how.busy = r.worker.busy
		how.member = self
		cfg.Properties["single-active-consumer"] = "true"
		cfg.Properties["name"] = r.name
		if of.super {
			cfg.Properties["super-stream"] = of.Name
		}
		cfg.Start = func(ctx context.Context, conn *Conn) (wire.OffsetSpec, error) {
			start, err := conn.pinOffset(ctx, r.stream, r.options.Start)
			r.restart(start)
			return start, err
		}
		cfg.updateVia = func(via *Consumer, active bool) wire.OffsetSpec { return r.update(ctx, via, active) }
	}
	r.jumps.expect(r.options.Start)
	r.consumer = new(ReliableConsumer) // update needs it before begin returns
	return r.consumer.begin(ctx, r.client.cfg, how, cfg)
}

// rewound forgets what was handled, so that the next activation begins at the stored offset. It waits for a running handler.
func (r *reader) rewound(from wire.OffsetSpec) {
	r.client.options.Log.Warn("the consumer may repeat messages", "stream", r.stream, "consumer", r.name, "error", errForked)
	r.activation.Add(1)
	r.restart(from)
	r.jumps.expect(from)
}

// restart drops the reader's own position.
func (r *reader) restart(from wire.OffsetSpec) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.position.Started(from)
	r.unconfirmed = nil
	r.via = nil
}

func (r *reader) enqueue(ctx context.Context, d *Delivery) {
	if r.name != "" && !r.active.Load() {
		d.consumer.Credit(1)
		return
	}
	activation := r.activation.Load()
	if !r.options.filters() {
		r.jumps.observe(d)
	} else if r.name != "" {
		r.lastQueued.Store(&received{activation: activation, via: d.consumer})
	}
	own := &Delivery{Header: d.Header, Data: bytes.Clone(d.Data), from: d.from}
	c := received{reader: r, activation: activation, via: d.consumer, delivery: own}
	if r.ahead != nil {
		r.ahead.queued(c)
	}
	select {
	case r.worker.queue <- c:
	case <-ctx.Done():
	}
}

// update begins or ends the reader's activation. It waits for a running handler.
func (r *reader) update(ctx context.Context, via *Consumer, active bool) wire.OffsetSpec {
	r.active.Store(active)
	r.activation.Add(1)
	r.mu.Lock()
	if err := r.awaitConfirms(ctx); err != nil {
		r.stop(err)
	}
	if !active {
		r.store() // the broker reads this before the answer
		r.via = nil
	}
	own := r.position
	r.announce(active && ctx.Err() == nil)
	r.mu.Unlock()
	if !active {
		return wire.OffsetSpec{}
	}
	var saved Checkpoint
	if r.options.Resume != nil {
		var err error
		if saved, err = r.loadCheckpoint(ctx, via, own.Start()); err != nil {
			r.stop(err)
			return own.Start()
		}
		own.Started(own.Start())
		own.Handled(saved.Next)
		r.checkpoint.Store(saved.Next)
	}
	if r.options.beginActivation != nil { // the results behind the reader's own position may be lost
		r.restart(own.Start())
		own.Started(own.Start())
	}
	if via.ended.Load() {
		return own.Start()
	}
	from, err := r.startOfActivation(ctx, via, own, saved)
	switch {
	case err == nil:
		return from
	case ctx.Err() != nil: // close still needs the connection
	case isRetriable(err), errors.Is(err, errForked):
		via.leave(err) // the next subscription tries again, or rewinds
	default:
		r.stop(err)
	}
	return own.Start()
}

// leave takes a reader out of its group. It rejoins as soon as its worker is idle.
func (s *Consumer) leave(cause error) {
	s.conn.fail(cause)
	s.end(cause) // another goroutine may be in the middle of fail
}

// announce tells the application that its last activation is over, and whether a new one begins. The caller holds mu.
func (r *reader) announce(assigned bool) {
	if r.assigned != nil {
		r.assigned = nil
		r.options.Rebalanced(r.stream, false)
	}
	if assigned && r.options.Rebalanced != nil {
		r.assigned = r.consumer.place.newest()
		r.options.Rebalanced(r.stream, true)
	}
}

// startOfActivation returns where the reader goes on. own is how far it has come itself.
func (r *reader) startOfActivation(ctx context.Context, via *Consumer, own position.Position, saved Checkpoint) (from wire.OffsetSpec, err error) {
	conn := via.conn
	if err := conn.verifyCheckpoint(ctx, r.stream, saved); err != nil {
		return from, err
	}
	stored, known, err := r.reconcile(ctx, conn, own.Next(), *r.consumer.timeline.Load())
	if err != nil {
		return from, err
	}
	from, isNew := own.Resume(stored, known)
	if isNew && r.ranBefore {
		r.client.options.Log.Info("the partition is new to the group, which reads it from its first message", "stream", r.stream, "consumer", r.name)
		from = First()
	}
	if pinned := position.IsRelative(r.options.Start) && from.Type == wire.OffsetAt; isNew && pinned {
		_, _, err = conn.storeAndQuery(ctx, r.name, r.stream, from.Offset) // even if this broker's replica is behind it
	} else if isNew {
		from, err = conn.StoreStart(ctx, r.name, r.stream, from)
	}
	switch {
	case err != nil:
	case r.options.beginActivation != nil:
		from.Type = wire.OffsetAt
		from.Offset, err = r.options.beginActivation(ctx, via, r.stream, from.Offset)
	case saved.Next > 0:
		from = wire.FromOffset(saved.Next)
	case r.options.Resume != nil:
		from, err = r.startWithoutCheckpoint(ctx, conn, own.Start(), from)
	}
	if err == nil {
		r.expectStart(ctx, conn, from)
	}
	return from, err
}

// startWithoutCheckpoint resolves the start for position.WithoutCheckpoint. pinned is what "next" meant when the reader began.
func (r *reader) startWithoutCheckpoint(ctx context.Context, conn *Conn, pinned, stored wire.OffsetSpec) (start wire.OffsetSpec, err error) {
	switch start = r.options.Start; {
	case position.IsRelative(start):
		start = pinned
	case start.Type == wire.OffsetTimestamp:
		start, err = conn.resolve(ctx, r.stream, start)
	default:
		return start, nil
	}
	return position.WithoutCheckpoint(start, stored), err
}

// loadCheckpoint asks the application for its position, which replaces the reader's own. It gives up once via has ended.
func (r *reader) loadCheckpoint(ctx context.Context, via *Consumer, start wire.OffsetSpec) (saved Checkpoint, err error) {
	if ctx.Err() != nil {
		return saved, context.Cause(ctx)
	}
	r.restart(start)
	err = r.retry(ctx, func() (err error) {
		if via.ended.Load() {
			return nil
		}
		r.beginCall()
		defer r.endCall()
		limited, end := r.limitCall(ctx, via)
		saved, err = r.options.Resume(limited, r.stream)
		if timedOut := end(); timedOut {
			wait.Sleep(ctx, retryPauseMax) // or else it would take the partition back before another member has made progress
		} else if err != nil {
			return fmt.Errorf("resume %q: %w", r.stream, err)
		}
		return nil
	})
	return saved, causeOr(ctx, err)
}

// retry calls the application, and with options.Retry repeats that until it succeeds or ctx ends.
// advice holds further attributes for the log.
func (r *reader) retry(ctx context.Context, call func() error, advice ...any) error {
	for pause := pauseFirst; ; pause = min(2*pause, retryPauseMax) {
		err := call()
		if err == nil || !r.options.Retry || errors.Is(err, errDrainTimeout) || errors.Is(err, ErrRelayUnsafe) {
			return err
		}
		r.client.options.Log.Warn("the consumer has failed and will try again", append([]any{"stream", r.stream, "consumer", r.name, "error", err}, advice...)...)
		if !wait.Sleep(ctx, pause) {
			return nil
		}
	}
}

// reconcile returns the stored position. If next is higher, it stores that first, because a broker
// that fails may lose the newest offsets. on is the timeline of next.
func (r *reader) reconcile(ctx context.Context, conn *Conn, next uint64, on timeline) (stored uint64, known bool, err error) {
	stored, known, err = conn.QueryPosition(ctx, r.name, r.stream)
	if err == nil { // only now, because the query may have waited for a recovery
		err = conn.checkTimeline(ctx, r.stream, on)
	}
	if err != nil || stored >= next {
		return stored, known, err
	}
	return conn.storeAndQuery(ctx, r.name, r.stream, next)
}

// handleChunk passes a chunk's messages to the handler, and then asks for another chunk.
func (r *reader) handleChunk(ctx context.Context, c received, handle Handler) error {
	for record, err := range c.delivery.Records() {
		if err != nil {
			return err
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if current, err := r.handleRecord(ctx, c, record, handle); err != nil {
			return err
		} else if !current {
			break
		}
	}
	r.mu.Lock()
	r.store()
	r.mu.Unlock()
	c.via.returnCredit()
	return nil
}

// handleRecord calls the handler, unless the chunk is void.
func (r *reader) handleRecord(ctx context.Context, c received, record Record, handle Handler) (current bool, err error) {
	r.beginWork()
	defer r.endWork()
	if r.isVoid(c) {
		return false, nil
	}
	offset := uint64(record.Offset)
	call := newHandlerCall(ctx, r.stream, &r.worker.failure)
	err = handle(call, messageOf(r.stream, record))
	switch sends := call.end(); {
	case err != nil:
		markSeen(sends)
		return true, r.errorAt(offset, err)
	case r.name == "":
		return true, nil
	case len(sends) > 0 || len(r.unconfirmed) > 0:
		r.unconfirmed = append(r.unconfirmed, handled{offset: offset, via: c.via, sends: sends})
	default:
		r.advance(c.via, offset)
	}
	if r.position.Due(time.Now().UnixMilli()) {
		err = r.awaitConfirms(ctx)
		r.store()
	}
	return true, err
}

func (r *reader) errorAt(offset uint64, err error) error {
	return fmt.Errorf("offset %d of %q: %w", offset, r.stream, err)
}

// awaitConfirms advances past the unconfirmed messages, as far as their sends succeed. The caller holds mu.
func (r *reader) awaitConfirms(ctx context.Context) error {
	for ; len(r.unconfirmed) > 0 && !r.blocked; r.unconfirmed = r.unconfirmed[1:] {
		h := r.unconfirmed[0]
		if err := awaitSends(ctx, h.sends); err != nil {
			if ctx.Err() != nil { // close tries again
				return r.errorAt(h.offset, context.Cause(ctx))
			}
			r.blocked = true
			markSeen(h.sends)
			return r.errorAt(h.offset, err)
		}
		r.advance(h.via, h.offset)
	}
	return nil
}

// storeWhenConfirmed waits for what the handler has sent, and stores the offset.
func (r *reader) storeWhenConfirmed(ctx context.Context) error {
	r.beginWork()
	defer r.endWork()
	defer r.store()
	return r.awaitConfirms(ctx)
}

// isVoid reports whether another member of the group may be reading a chunk.
func (r *reader) isVoid(c received) bool {
	activationOver := c.activation != r.activation.Load() || c.via.ended.Load()
	return r.name != "" && activationOver
}

// advance notes that the messages up to an offset are done. The caller holds mu.
func (r *reader) advance(via *Consumer, offset uint64) {
	if r.name != "" {
		r.position.Handled(offset + 1)
		r.via = via
	}
}

// store sends the offset if it has changed. Only a live subscription proves that the offset is still
// valid. The caller holds mu.
func (r *reader) store() {
	if r.via == nil || r.via.ended.Load() {
		return
	}
	if offset, ok := r.position.Store(time.Now().UnixMilli()); ok {
		_ = r.via.conn.StoreOffset(r.name, r.stream, offset) // reconcile makes up for a lost one
	}
}

var errUnconfirmed = errors.New("the messages that its handler has sent are not confirmed")

var errNotStored = errors.New("the broker has dropped it; check the user's permissions and the limit on stored offsets")

// close makes sure that the offset is stored, and only then leaves the group. Further calls return the same result.
func (r *reader) close(ctx context.Context) error {
	r.closing.Lock()
	defer r.closing.Unlock()
	if !r.closed {
		r.closed = true
		r.closeErr = r.storeAndLeave(ctx)
	}
	return r.closeErr
}

func (r *reader) storeAndLeave(ctx context.Context) error {
	defer r.consumer.Close()
	r.watching.Wait()
	r.explainJump(ctx)
	confirming, cancel := context.WithTimeoutCause(ctx, r.client.cfg.Timeout, errUnconfirmed)
	defer cancel()
	r.mu.Lock()
	err := r.awaitConfirms(confirming)
	r.mu.Unlock()
	return errors.Join(err, r.storeLast(ctx))
}

// storeLast ends the reader's activation, and waits until a broker has its position.
func (r *reader) storeLast(ctx context.Context) error {
	on := *r.consumer.timeline.Load() // first, because a rewind resets next before it changes this
	r.mu.Lock()
	next := r.position.Next()
	via := r.via
	r.announce(false)
	r.mu.Unlock()
	// The old offsets mean nothing to a stream that was deleted.
	if ended := r.consumer.Err(); via == nil || isPermanent(ended) {
		return nil
	}
	timeout := r.client.cfg.Timeout
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	var stored uint64
	storeAt := func(conn *Conn) (err error) {
		stored, _, err = r.reconcile(ctx, conn, next, on)
		return err
	}
	err := storeAt(via.conn)
	if err != nil {
		err = r.client.ask(ctx, timeout, storeAt)
	}
	if errors.Is(err, ErrStreamReplaced) || errors.Is(err, errForked) {
		return nil
	}
	if err == nil && stored < next {
		err = errNotStored
	}
	if err != nil {
		return fmt.Errorf("store offset %d of %q: %w", next-1, r.stream, err)
	}
	return nil
}

// noticeOutage ends an activation whose connection is lost. It logs when the reader has lost its broker or found one.
func (r *reader) noticeOutage() {
	r.mu.Lock()
	if s := r.assigned; s != nil {
		if s.conn.Err() != nil || s != r.consumer.place.newest() {
			r.announce(false)
		}
	}
	r.mu.Unlock()
	outage := r.consumer.Outage()
	log := r.client.options.Log
	switch {
	case outage != nil && !r.out:
		log.Warn(logNoBroker, "stream", r.stream, "consumer", r.name, "error", outage)
	case outage == nil && r.out:
		log.Info("the consumer has a broker again", "stream", r.stream, "consumer", r.name)
	}
	r.out = outage != nil
}
