package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// partitions holds the readers of one Consume or ConsumeBatch. Only that call's goroutine uses it.
type partitions struct {
	client  *Client
	name    string // of the consumer
	options BatchOptions
	stop    context.CancelCauseFunc
	self    member
	routes  *routes
	shared  *worker // nil if each reader has its own
	readers []*reader
	bytes   atomic.Int64 // shared by the readers; see callBytesMax
	// ranBefore means that the group has an offset in some partition. One without an offset may be new, so the
	// group reads it from its first message, whatever start the options name.
	ranBefore bool
}

const (
	// discoverEvery is how often a consumer asks for new partitions, because brokers don't announce them.
	discoverEvery = 10 * time.Second
	// discoverTimeout bounds how long that question can delay the handler of Consume.
	discoverTimeout = time.Second
	// startGrace is how long a new group's first member gets to store its start on the remaining partitions.
	startGrace = 3 * time.Second
	// sparePartitions is how many new partitions fit into a shared queue. With more, a handover may wait behind chunks.
	sparePartitions = 64
	logNewPartition = "the consumer can't read a new partition and keeps trying"
)

// findEarlierRun sets ranBefore if any partition has a position. It must precede the readers, which store theirs.
func (p *partitions) findEarlierRun(ctx context.Context) error {
	skips := position.IsRelative(p.options.Start) || p.options.Start.Type == wire.OffsetTimestamp
	if !skips || !p.routes.super || p.name == "" {
		return nil
	}
	return p.client.ask(ctx, p.client.timeout(timeoutDefault), func(conn *Conn) (failure error) {
		if !conn.Server.extended() { // other brokers can't store every start
			return nil
		}
		missing := false
		for _, partition := range p.routes.Partitions {
			_, known, err := conn.QueryPosition(ctx, p.name, partition)
			failure = cmp.Or(failure, err)
			missing = missing || !known
			p.ranBefore = p.ranBefore || known
			if p.ranBefore && missing {
				wait.Sleep(ctx, startGrace)
				return ctx.Err()
			}
		}
		return failure
	})
}

// add subscribes a reader to a partition.
func (p *partitions) add(ctx context.Context, partition string, start wire.OffsetSpec) error {
	r := &reader{client: p.client, stream: partition, name: p.name, options: p.options, worker: p.shared, stop: p.stop, ranBefore: p.ranBefore}
	r.options.Start = start
	if r.worker == nil {
		r.ahead = &readAhead{messagesMax: min(p.options.Size, readAheadMessagesMax), callBytes: &p.bytes}
		r.worker = newWorker(r.ahead.messagesMax + int(p.options.credit()) + 1) // one more for enqueueSkipped
	}
	if err := r.subscribe(ctx, p.routes, p.self); err != nil {
		return p.explain(partition, err)
	}
	p.readers = append(p.readers, r)
	r.watching.Go(func() { r.watchHandler(ctx) })
	r.watching.Go(func() { r.watchUndelivered(ctx) })
	return nil
}

// explain adds the likely causes to a refused subscription, for which a broker gives only a code.
func (p *partitions) explain(partition string, err error) error {
	refused, ok := errors.AsType[*CodeError](err)
	if ok && p.name != "" && refused.Command == wire.KeySubscribe && refused.Code == wire.CodePreconditionFailed {
		return fmt.Errorf("%w; check the limits, and that all consumers named %q read %q alike: all directly, or all through one super stream", err, p.name, partition)
	}
	return err
}

// discover adds a reader for each new partition of a super stream. It starts at the first message, because
// publishers may have found the partition earlier.
func (p *partitions) discover(ctx context.Context) (added []*reader) {
	known := len(p.readers)
	conn := p.readers[rand.IntN(known)].consumer.Conn()
	if !p.routes.super || conn == nil {
		return nil
	}
	asking, cancel := context.WithTimeout(ctx, discoverTimeout)
	defer cancel()
	found, err := conn.Partitions(asking, p.routes.Name)
	if Code(err) == wire.CodeAccessRefused { // the readers report other errors
		p.client.options.Log.Warn(logNewPartition, "stream", p.routes.Name, "consumer", p.name, "error", err)
	}
	for _, partition := range found {
		if slices.ContainsFunc(p.readers, func(r *reader) bool { return r.stream == partition }) {
			continue
		}
		if err := p.add(ctx, partition, First()); err != nil && ctx.Err() == nil {
			p.client.options.Log.Warn(logNewPartition, "stream", partition, "consumer", p.name, "error", err)
		}
	}
	return p.readers[known:]
}
