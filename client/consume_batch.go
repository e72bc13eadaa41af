package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// BatchHandler processes one or more messages of one stream or partition, in their order. If it returns
// nil, they all count as done, and otherwise none does. It may keep the slice.
type BatchHandler func(context.Context, []Message) error

// BatchOptions adjust ConsumeBatch. The zero value is valid.
type BatchOptions struct {
	// Start is where a consumer without a position begins: First(), which is the default, Next() or Since(t).
	Start wire.OffsetSpec
	// Size is the most messages in a batch; default 1,000. A batch is also full at 8 MiB. While the handler
	// runs, each partition reads one batch ahead, up to 10,000 messages. Once the call holds 32 MiB, it reads less
	// ahead, so batches may be smaller unless Linger is long enough to fetch one. With messages of 8 kB, six
	// partitions are enough to halve them.
	Size int
	// Linger is how long a batch waits to fill up. By default it takes only what has arrived.
	Linger time.Duration
	// Retry logs an error of the handler or of Resume, and repeats the call after a pause that grows to 5 s.
	// Only that partition waits. Without Retry, the error ends ConsumeBatch.
	Retry bool
	// DrainTimeout is how long running handlers may take once ConsumeBatch is ending; default 20 s.
	// After that their context ends, and other members get their partitions.
	DrainTimeout time.Duration
	// HandlerTimeout, if set, bounds a call of Resume, or of the handler including the confirms of what it sends. After that its
	// context ends, and the consumer leaves the partition to other members until the call returns. The messages come again,
	// in batches of half the size. Fast calls restore the size.
	HandlerTimeout time.Duration

	// Filter is an SQL expression, such as "region = 'eu' AND total > 100". The broker delivers only the
	// messages that match. A broker other than Millrace gives ErrExpression.
	Filter string
	// FilterValues lets any broker skip the chunks in which no message has one of these as its
	// Message.FilterValue. The remaining chunks may hold other messages too.
	FilterValues []string

	// Resume, if set, returns the position that the application has saved for a partition. It is called each
	// time the consumer gets the partition, and takes precedence over the broker's stored offset. With Retry, it is
	// also called after the handler has returned ErrMessagesLost or the error of Checkpoint.Unsaved.
	Resume func(ctx context.Context, partition string) (Checkpoint, error)
	// Rebalanced, if set, is called when the consumer gets a partition, and when it loses it. Neither it nor Resume
	// runs during that partition's handler. After a lost connection, another member may have the partition already.
	Rebalanced func(partition string, assigned bool)

	// beginActivation takes the place of Resume for Relay. It gets the stored position, and returns where the activation begins.
	beginActivation func(ctx context.Context, via *Consumer, partition string, stored uint64) (uint64, error)
}

// partialError is how Relay's handler says that the first messages of a batch are done, and the next one has failed.
type partialError struct {
	done int
	err  error
}

func (e *partialError) Error() string { return e.err.Error() }
func (e *partialError) Unwrap() error { return e.err }

const (
	batchSizeDefault = 1000
	// batchBytesMax bounds the memory of a batch of large messages.
	batchBytesMax = 8 << 20
	// drainTimeoutDefault leaves time to store the offsets within the 30 s that Kubernetes allows.
	drainTimeoutDefault = 20 * time.Second
	retryPauseMax       = 5 * time.Second
)

var errDrainTimeout = errors.New("the handler did not finish within DrainTimeout")

// ConsumeBatch is Consume for a service. It differs in three ways:
//
//   - handle gets batches, and an offset is stored only after its whole batch is done.
//   - Each partition has a goroutine, so handle must be safe for concurrent use. The calls for one
//     partition run one at a time, in order.
//   - When ctx ends, the running calls may finish, and no other begins. So a stop repeats no message.
func (c *Client) ConsumeBatch(ctx context.Context, stream, name string, options BatchOptions, handle BatchHandler) error {
	if err := options.check(name); err != nil {
		return consumeError(stream, err)
	}
	options.Start = cmp.Or(options.Start, First())
	options.Size = cmp.Or(options.Size, batchSizeDefault)
	options.DrainTimeout = cmp.Or(options.DrainTimeout, drainTimeoutDefault)
	return c.consume(ctx, stream, name, options, queuePerPartition, func(running context.Context, p *partitions) error {
		return serveBatches(running, p, handle)
	})
}

func (o *BatchOptions) check(name string) error {
	needsGroup := o.Resume != nil || o.Rebalanced != nil || o.HandlerTimeout > 0
	switch {
	case o.Size < 0, o.Linger < 0, o.DrainTimeout < 0, o.HandlerTimeout < 0:
		return errors.New("the options Size, Linger, DrainTimeout and HandlerTimeout must not be negative")
	case needsGroup && name == "":
		return errors.New("the options Resume, Rebalanced and HandlerTimeout need a consumer name")
	}
	return checkNames(o.FilterValues...)
}

// resumesAfter reports whether a handler's error calls for a new activation, because the results of earlier batches are lost.
func (o *BatchOptions) resumesAfter(err error) bool {
	lost := errors.Is(err, errCheckpointBehind) || errors.Is(err, ErrMessagesLost)
	resumes := o.Resume != nil || o.beginActivation != nil
	return lost && o.Retry && resumes
}

// credit returns how many chunks of a stream may be on their way or queued, besides those of readAhead.
func (o *BatchOptions) credit() uint16 {
	if o.Filter != "" {
		return expressionCredit
	}
	return readerCredit
}

// filters reports whether the broker may leave messages out.
func (o *BatchOptions) filters() bool { return o.Filter != "" || len(o.FilterValues) > 0 }

// filterProperties returns FilterValues as properties of a subscription.
func (o *BatchOptions) filterProperties() map[string]string {
	properties := map[string]string{}
	for i, value := range o.FilterValues {
		properties["filter."+strconv.Itoa(i)] = value
	}
	return properties
}

// serveBatches runs a batcher for each reader, until running ends or one of them fails. It waits for them all,
// but each gives up its partition as soon as it has ended.
func serveBatches(running context.Context, p *partitions, handle BatchHandler) (err error) {
	handling, cancel := context.WithCancelCause(context.WithoutCancel(running))
	defer cancel(nil)
	results := make(chan error)
	start := func(r *reader) {
		b := &batcher{reader: r, handle: handle, handling: handling, size: r.options.Size}
		go func() {
			ended := make(chan struct{})
			r.watching.Go(func() { r.watchDrain(running, ended) })
			err := b.run(running)
			close(ended)
			r.stop(err)
			_ = r.close(context.WithoutCancel(running)) // consume reports the result
			results <- err
		}()
	}
	for _, r := range p.readers {
		start(r)
	}
	for wait.Sleep(running, discoverEvery) {
		for _, r := range p.discover(running) {
			start(r)
		}
	}
	defer time.AfterFunc(p.options.DrainTimeout, func() { cancel(errDrainTimeout) }).Stop()
	for range p.readers {
		err = errors.Join(err, <-results)
	}
	return cmp.Or(err, context.Cause(running))
}

// watchDrain logs why the consumer is ending if a handler delays that, because the handler may never return.
func (r *reader) watchDrain(running context.Context, ended <-chan struct{}) {
	<-running.Done()
	select {
	case <-ended:
	case <-time.After(stallCheckEvery):
		r.client.options.Log.Warn("the consumer is ending, and waits for a handler", "stream", r.stream, "consumer", r.name, "error", context.Cause(running))
	}
}

// batcher collects the chunks of one reader into batches, and calls the handler.
type batcher struct {
	reader   *reader
	handle   BatchHandler
	handling context.Context // outlasts the consumer by DrainTimeout
	size     int             // of a full batch; below options.Size after a timeout

	batch   []Message
	bytes   int              // of batch
	counted int              // the part of bytes that is in callBytes
	arrived int              // how many of the queued chunks were there when batch began
	from    received         // the last chunk; all of batch came in its activation and by its subscription
	due     <-chan time.Time // the end of the batch's Linger
}

// run returns nil when ctx ends. It drops the open batch, whose offset is not stored.
func (b *batcher) run(ctx context.Context) (err error) {
	tick := time.NewTicker(stallCheckEvery)
	defer tick.Stop()
	for err == nil {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			b.reader.noticeOutage()
		case <-b.due:
			err = b.flush(ctx)
		case chunk := <-b.reader.worker.queue:
			if chunk.delivery != nil {
				err = b.add(ctx, chunk)
			} else if len(b.batch) == 0 {
				b.reader.skip(ctx, chunk)
			} else {
				err = b.flushOrLinger(ctx)
			}
		}
	}
	return err
}

// add takes a chunk's messages.
func (b *batcher) add(ctx context.Context, c received) error {
	b.reader.ahead.taken(c)
	if len(b.batch) > 0 && !c.sameActivation(b.from) {
		if err := b.flush(ctx); err != nil {
			return err
		}
	}
	b.from = c
	b.arrived--
	for record, err := range c.delivery.Records() {
		if err != nil {
			return errors.Join(b.flush(ctx), err)
		}
		if len(b.batch) == 0 {
			b.arrived = len(b.reader.worker.queue)
		}
		b.batch = append(b.batch, messageOf(b.reader.stream, record))
		b.bytes += len(record.Message)
		if len(b.batch) >= b.size || b.bytes >= batchBytesMax {
			if err := b.flush(ctx); err != nil {
				return err
			}
		}
	}
	b.count()
	return b.flushOrLinger(ctx)
}

// count charges the open batch to the call.
func (b *batcher) count() {
	b.reader.ahead.callBytes.Add(int64(b.bytes - b.counted))
	b.counted = b.bytes
}

// flushOrLinger decides whether a batch that is not full waits for more messages.
func (b *batcher) flushOrLinger(ctx context.Context) error {
	switch options := &b.reader.options; {
	case len(b.batch) == 0:
	case options.Linger == 0 && len(b.reader.worker.queue) == 0:
		return b.flush(ctx)
	case options.Linger == 0 && b.arrived <= 0 && b.reader.ahead.overBudget(b.bytes): // a fast broker never lets the queue run empty
		return b.flush(ctx)
	case options.Linger > 0 && b.due == nil:
		b.due = time.After(options.Linger)
	}
	return nil
}

// flush passes the batch to the handler. The group can take the partition away between two attempts.
func (b *batcher) flush(ctx context.Context) error {
	r := b.reader
	batch := b.batch
	b.count()
	defer b.count()
	b.batch = nil
	b.bytes = 0
	b.due = nil
	if len(batch) == 0 {
		return nil
	}
	last := batch[len(batch)-1].Offset
	var advice []any
	if len(batch) > 1 && r.options.beginActivation == nil { // a relay names the input that has failed
		advice = []any{"messages", len(batch), "hint", "the same batch comes again; if it is too large for the handler, lower BatchOptions.Size"}
	}
	return r.retry(ctx, func() error {
		r.beginWork()
		defer r.endWork()
		if ctx.Err() != nil || r.isVoid(b.from) {
			return nil
		}
		attempt := batch
		if r.options.Retry {
			attempt = slices.Clone(batch) // the handler may sort or shorten it
		}
		began := time.Now()
		limited, end := r.limitCall(b.handling, b.from.via)
		via := b.from.via
		defer context.AfterFunc(b.handling, func() { via.leave(errDrainTimeout) })()
		err := b.call(limited, attempt)
		if timedOut := end(); timedOut {
			b.size = max(1, len(batch)/2)
			return nil // the batch is void
		}
		if r.options.resumesAfter(err) {
			via.leave(err)
			wait.Sleep(ctx, pauseLongest) // delays the rejoin, because the error may persist
		}
		if partial, ok := errors.AsType[*partialError](err); ok {
			if partial.done > 0 {
				r.advance(via, batch[partial.done-1].Offset)
				r.store()
			}
			batch = batch[partial.done:]
			return r.errorAt(batch[0].Offset, partial.err)
		}
		if err != nil {
			return fmt.Errorf("offsets %d to %d of %q: %w", batch[0].Offset, last, r.stream, err)
		}
		if time.Since(began) < r.options.HandlerTimeout/4 { // twice as many would still leave a margin
			b.size = min(max(b.size, 2*len(batch)), r.options.Size)
		}
		r.checkpoint.Store(last + 1)
		r.advance(via, last)
		r.store()
		return nil
	}, advice...)
}

// call runs the handler. If there is an offset to store, it waits for what the handler has sent.
func (b *batcher) call(ctx context.Context, batch []Message) error {
	call := newHandlerCall(ctx, b.reader.stream, new(sendFailure))
	call.checkpoint = b.reader.checkpoint.Load()
	err := b.handle(call, batch)
	sends := call.end()
	_, partial := errors.AsType[*partialError](err)
	if advances := err == nil || partial; advances && b.reader.name != "" {
		err = cmp.Or(awaitSends(ctx, sends), b.reader.client.failures.elsewhere.hiddenSince(call.toldUntil.Load()), err)
	}
	if err == nil {
		return nil
	}
	markSeen(sends)
	if b.handling.Err() != nil {
		return errDrainTimeout
	}
	return err
}
