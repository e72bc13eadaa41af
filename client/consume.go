package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/wire"
)

// Handler processes one message. If it returns nil, the message counts as done. An error ends
// Consume, and the next Consume of that name begins with the same message.
type Handler func(context.Context, Message) error

// Consume calls handle for each message of a stream or a super stream, until ctx ends. It then
// stores its offset and returns nil. It returns an error if handle does, or if the stream is deleted
// or forbidden. It outlasts restarts of brokers and changes of the leader, also when it starts. It finds a
// partition that is added meanwhile, and reads it from its first message.
//
// The calls run one at a time on the caller's goroutine, in the order of each stream, and may take
// any time. A consumer that loses a connection rejoins its group only after the running call has returned.
//
// The broker remembers under name which messages are done. A new name begins with the first message.
// After a crash, the last messages may come again. Consumers with the same name form a group: one
// of them reads each stream or partition, and another takes over when it leaves. With an empty name,
// the consumer reads alone and stores nothing.
func (c *Client) Consume(ctx context.Context, stream, name string, handle Handler) error {
	return c.ConsumeFrom(ctx, stream, name, First(), handle)
}

// ConsumeFrom is Consume with another start, such as Next() or Since(t). An offset stored under the consumer name
// takes precedence over start. On Millrace, a partition that was added since the name's last run begins at its first message.
func (c *Client) ConsumeFrom(ctx context.Context, stream, name string, start wire.OffsetSpec, handle Handler) error {
	return c.consume(ctx, stream, name, BatchOptions{Start: start}, sharedQueue, func(running context.Context, p *partitions) error {
		return serve(running, p, handle)
	})
}

// queueing says where the chunks of a super stream's partitions wait for the handler.
type queueing int

const (
	sharedQueue queueing = iota
	queuePerPartition
)

// consume subscribes a reader to each partition, and closes them all when run returns.
func (c *Client) consume(ctx context.Context, stream, name string, options BatchOptions, queues queueing, run func(context.Context, *partitions) error) error {
	running, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	defer context.AfterFunc(c.life, func() { stop(ErrClosed) })()
	p := &partitions{client: c, name: name, options: options, stop: stop, self: newMember()}
	err := func() (err error) {
		defer func() { // also after a panic of the handler, so that the group goes on
			stop(err)
			if ctx.Err() != nil && (errors.Is(err, ctx.Err()) || errors.Is(err, context.Cause(ctx))) {
				err = nil
			}
			err = errors.Join(err, closeReaders(context.WithoutCancel(ctx), p.readers))
		}()
		if err := checkReference(name); err != nil {
			return err
		}
		if err := p.awaitRoutes(running, stream); err != nil {
			return err
		}
		if queues == sharedQueue {
			p.shared = newWorker(readerCredit * (len(p.routes.Partitions) + sparePartitions))
		}
		for _, partition := range p.routes.Partitions {
			if err := p.add(running, partition, options.Start); err != nil {
				return causeOr(running, err)
			}
		}
		return run(running, p)
	}()
	if err != nil {
		return consumeError(stream, err)
	}
	return nil
}

// awaitRoutes finds the partitions and the group's state, with the timeout of a running consumer.
func (p *partitions) awaitRoutes(ctx context.Context, stream string) (err error) {
	c := p.client
	for {
		if p.routes, err = c.lookUp(ctx, stream); err == nil {
			err = p.findEarlierRun(ctx)
		}
		if !errors.Is(err, ErrNoBroker) || c.options.Patience > 0 {
			return err
		}
		c.options.Log.Warn(logNoBroker, "stream", stream, "consumer", p.name, "error", err)
	}
}

func consumeError(stream string, err error) error { return fmt.Errorf("consume %q: %w", stream, err) }

// causeOr returns why ctx has ended, or else err.
func causeOr(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}

// serve handles the chunks of all readers until ctx ends or handle fails.
func serve(ctx context.Context, p *partitions, handle Handler) error {
	work := p.shared.queue
	discover := time.Tick(discoverEvery)
	tick := time.NewTicker(stallCheckEvery)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-discover:
			p.discover(ctx)
		case <-tick.C:
			for _, r := range p.readers {
				r.noticeOutage()
			}
		case chunk := <-work:
			if err := chunk.reader.handleChunk(ctx, chunk, handle); err != nil {
				return err
			}
			if len(work) > 0 { // more sends can share the wait for confirms
				continue
			}
		}
		for _, r := range p.readers {
			if err := r.storeWhenConfirmed(ctx); err != nil {
				return err
			}
		}
	}
}

// closeReaders closes all at once, so that an outage delays the end only once.
func closeReaders(ctx context.Context, readers []*reader) (err error) {
	results := make(chan error)
	for _, r := range readers {
		go func() { results <- r.close(ctx) }()
	}
	for range readers {
		err = errors.Join(err, <-results)
	}
	return err
}
