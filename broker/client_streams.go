package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/broker/cursor"
	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/broker/socket"
	"github.com/millrace/millrace/cluster/actor"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// This file is how a session of another protocol reaches streams. No method checks a permission.

// Directory returns the cluster's metadata.
func (c *Client) Directory() Directory { return c.broker.directory }

// RequestContext bounds the time of one command, and names the client as the actor of its changes.
func (c *Client) RequestContext() (context.Context, context.CancelFunc) {
	by := catalog.Actor{User: c.access.user(), Address: c.conn.Peer.String(), Port: c.Protocol, Node: c.config.NodeName}
	return context.WithTimeout(actor.With(c.broker.context, by), c.config.RequestTimeout)
}

// InContact reports whether this node would know of a stream that was created a while ago.
func (c *Client) InContact() bool {
	return errors.Is(c.broker.router.Missing(), route.ErrStreamMissing)
}

// CatchUp waits until the catalog shows every change that any node has confirmed. It costs a raft entry.
// The node's connections have one such entry on its way at a time, and those that wait share the next.
func (c *Client) CatchUp() error {
	if !c.InContact() {
		return c.broker.router.Missing() // catching up would only time out
	}
	ctx, cancel := context.WithTimeout(c.broker.context, c.config.MetadataWait)
	defer cancel()
	shared := &c.broker.catchUps
	before := shared.begun.Load()
	select {
	case shared.turn <- struct{}{}:
		defer func() { <-shared.turn }()
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", ErrMetadata, ctx.Err())
	}
	if shared.succeeded > before {
		return nil
	}
	number := shared.begun.Add(1)
	_, err := c.streams.currentView(ctx)
	if err == nil {
		shared.succeeded = number
	}
	return err
}

// CatchUpWithoutWrite is CatchUp for frequent callers that can do without it. It fails on a node that reaches the
// metadata's leader, but no quorum.
func (c *Client) CatchUpWithoutWrite() error {
	if !c.InContact() {
		return c.broker.router.Missing()
	}
	ctx, cancel := context.WithTimeout(c.broker.context, c.config.MetadataWait)
	defer cancel()
	return c.broker.directory.CatchUp(ctx)
}

// SearchOffsets finds the streams in which consumers have positions. The view must be from after a catch-up.
func (c *Client) SearchOffsets(current *catalog.State) *route.OffsetSearch {
	return c.broker.router.SearchOffsets(c.streams.inBackground().waiter, current)
}

// ConfirmedEndAtOnce returns a stream's end, if this node can vouch for that without waiting.
func (c *Client) ConfirmedEndAtOnce(stream *catalog.Stream) (_ chunk.Offset, ok bool) {
	return c.broker.router.ConfirmedEndAtOnce(stream)
}

// catchUps numbers the attempts of Client.CatchUp on a node.
type catchUps struct {
	turn      chan struct{} // holds a token during an attempt
	begun     atomic.Uint64
	succeeded uint64 // the number of the last successful attempt; guarded by turn
}

// AwaitElection waits a moment for the leader of a new stream.
func (c *Client) AwaitElection(stream string) { c.awaitElections(slices.Values([]string{stream})) }

// Messages counts the messages of a stream. A stream copied from RabbitMQ has unused offsets that only its log shows.
// In the range that this node's replica lacks, these count as messages, so the result may be too high.
func (c *Client) Messages(stream string) (uint64, error) {
	bounds, err := awaitLeader(&c.streams, func() (route.Bounds, error) { return askReplicas(&c.streams, stream, (*route.Target).Readable) })
	if err != nil || bounds.First < 0 {
		return 0, err
	}
	from := chunk.Offset(bounds.First)
	to := chunk.Offset(bounds.Next)
	here := from
	count := uint64(0)
	if replica, err := c.broker.router.Local(c.access.vhost, stream); err == nil {
		_, here = replica.Committed()
		here = min(max(here, from), to)
		count = replica.Count(from, here)
	}
	count += uint64(to - here)
	if s, ok := c.access.stream(stream); ok {
		count -= s.Gaps.Between(here, to)
	}
	return count, nil
}

// Readers counts this node's AMQP consumers of a stream, and its stream connections that consume it.
func (c *Client) Readers(stream chunk.Incarnation) int { return c.broker.waker.Listeners(stream) }

// OpenRelay returns the Relay through which this node reads a stream, from its own replica or
// another node's. The caller must release it. Any goroutine may call it.
func (c *Client) OpenRelay(stream string) (*route.Relay, error) { return c.streams.openRelay(stream) }

// FindStart resolves the position that a consumer asks for, with the help of other nodes if necessary. While the
// stream has no leader, it retries for a moment.
func (c *Client) FindStart(relay *route.Relay, spec segstore.Spec) (route.Start, error) {
	return awaitLeader(&c.streams, func() (route.Start, error) { return c.broker.router.FindStart(&c.waiter, relay, spec) })
}

// Resolve asks the replicas at which offset a reader would start.
func (c *Client) Resolve(stream string, spec segstore.Spec) (chunk.Offset, error) {
	return askReplicas(&c.streams, stream, func(t *route.Target) (chunk.Offset, error) { return t.ResolveReadable(spec) })
}

// Leader finds a stream's leader. It does not wait for an election. Any goroutine may call it, and use the result.
func (c *Client) Leader(stream *catalog.Stream) (route.Target, error) {
	leader, err := c.streams.inBackground().leader(stream.Name)
	if err == nil && leader.Stream.Incarnation != stream.Incarnation {
		return route.Target{}, route.ErrStreamMissing
	}
	return leader, err
}

// FirstOffset asks a stream's leader where the stream begins, including tiered storage. Any goroutine may call it.
func (c *Client) FirstOffset(stream *catalog.Stream) (chunk.Offset, error) {
	return awaitLeader(c.streams.inBackground(), func() (chunk.Offset, error) {
		leader, err := c.Leader(stream)
		if err != nil {
			return 0, err
		}
		return leader.ResolveReadable(segstore.Spec{Kind: segstore.First})
	})
}

// StoredOffset asks a stream's leader for the offset stored under a consumer name. The result may be the
// marker tracking.AtStart, which means that the consumer begins at offset 0 and has stored nothing yet.
func (c *Client) StoredOffset(stream, consumerName string) (offset chunk.Offset, known bool, err error) {
	known, err = awaitLeader(&c.streams, func() (known bool, err error) {
		leader, err := c.streams.leader(stream)
		if err == nil {
			offset, known, err = leader.QueryOffset(consumerName)
		}
		return known, err
	})
	return offset, known, err
}

// StoreOffset stores an offset under a consumer name, unless the stream is gone. Any goroutine may call it.
func (c *Client) StoreOffset(stream *catalog.Stream, consumerName string, offset chunk.Offset) {
	if leader, err := c.streams.storer(stream.Name); err == nil && leader.Stream.Incarnation == stream.Incarnation {
		_ = leader.StoreOffset(consumerName, offset) // no protocol answers a store
	}
}

// AwaitStores waits a moment for the leaders to take the stored offsets that this node holds.
func (c *Client) AwaitStores(streams ...chunk.Incarnation) {
	until := time.Now().Add(storesWait)
	for _, stream := range streams {
		c.broker.router.AwaitStores(stream, time.Until(until))
	}
}

// ConsumerHooks tell a consumer about its stream. Any goroutine calls these functions, which must not block.
type ConsumerHooks struct {
	Advanced func() // messages were committed
	Changed  func() // the catalog has changed or deleted the stream, or its Relay has found no usable replica
}

func (f *ConsumerHooks) streamChanged(_, _ *catalog.Stream) { f.Changed() }

// Follow counts a consumer, and tells it about its stream. Any goroutine may call cancel, once. That
// releases the Relay too.
func (c *Client) Follow(stream chunk.Incarnation, relay *route.Relay, f *ConsumerHooks) (cancel func()) {
	b := c.broker
	b.users.add(stream, f)
	b.stats.consumers.Add(1)
	unwatch := b.waker.Watch(stream, relay.Watch, f.Advanced)
	return func() {
		unwatch()
		b.stats.consumers.Add(-1)
		b.users.remove(stream, f)
		relay.Release()
	}
}

// NewKeeper returns what runs the cursors of the connection's writer.
func (c *Client) NewKeeper(w *socket.Writer) cursor.Keeper {
	return cursor.Keeper{Budget: c.config.Memory, Memory: &c.broker.cursorMemory, Account: c.account, Admit: w.Admit, Closed: c.waiter.Closed}
}

// CountDeliveries adds to the node's stats. Any goroutine may call it.
func (c *Client) CountDeliveries(stream chunk.Incarnation, d cursor.Counts) {
	stats := &c.broker.stats
	stats.delivered.Add(d.Messages)
	stats.byStream.add(stream, d.Messages)
	stats.deliveredChunks.Add(d.Chunks)
	stats.filterSent.Add(d.FilterSent)
	stats.filterSkipped.Add(d.FilterSkipped)
	stats.overtaken.Add(d.Overtaken)
}

// CountPublishers changes the node's number of publishers.
func (c *Client) CountPublishers(change int) { c.broker.stats.publishers.Add(int64(change)) }

// MessageBytesMax is the size of the largest message. A client of the stream port gets it in one frame.
func (c *Client) MessageBytesMax() int {
	return int(min(int64(cmp.Or(c.config.FrameMax, wire.FrameMaxCeiling)), max(c.config.Memory.Max()/framePart, wire.FrameMaxDefault)))
}

// Declare opens a publisher without a deduplication name with a stream's leader, and returns the
// leader's epoch. It does not wait for an election. Any goroutine may call it, and use the publisher.
func (c *Client) Declare(stream chunk.Incarnation) (route.Publisher, chunk.Epoch, error) {
	now, exists := c.broker.directory.View().Incarnation(stream)
	if !exists {
		return nil, 0, route.ErrStreamMissing
	}
	if now.Mirrored() {
		return nil, 0, replication.ErrMirror
	}
	if now.Fenced {
		return nil, 0, catalog.ErrFenced
	}
	streams := c.streams.inBackground()
	streams.waiter.Stopping = nil // a stopped connection still passes on what it has read
	leader, err := streams.leader(now.Name)
	if err != nil {
		return nil, 0, err
	}
	if leader.Stream.Incarnation != stream {
		return nil, 0, route.ErrStreamMissing
	}
	publisher, err := leader.Declare("", func() {})
	return publisher, leader.Stream.Epoch, err
}

// Alarm returns why a memory or disk alarm of this node stops a stream's publishers, or "".
func (c *Client) Alarm(stream string) string {
	switch node := c.flow.node; {
	case node.hasAlarm.Load():
		return node.reason()
	case node.diskAlarm.Load() && c.streams.ledHere(stream):
		return "low on disk"
	}
	return ""
}

// AddBatch counts a batch as unconfirmed until FinishBatch. It first waits while the connection or the
// node has too many unconfirmed bytes, or a memory or disk alarm stops the stream's publishers. It passes
// the reason of such an alarm to blocked, perhaps several times. It counts the batch even if it fails.
func (c *Client) AddBatch(b *replication.Batch, stream string, blocked func(reason string)) error {
	b.Received = uptime()
	err := c.flow.await(func() bool {
		if reason := c.Alarm(stream); reason != "" {
			blocked(reason)
			return false
		}
		return c.flow.belowLimits(len(b.Data))
	})
	c.flow.add(b)
	c.broker.stats.published.Add(uint64(len(b.IDs)))
	c.broker.stats.publishedBytes.Add(uint64(len(b.Data)))
	return err
}

// FinishBatch counts a batch as confirmed or failed, and frees it. Any goroutine may call it.
func (c *Client) FinishBatch(b *replication.Batch, confirmed bool) {
	c.broker.stats.finished(b, confirmed)
	c.flow.release(b)
}

// AwaitBatches waits until all batches are finished, at most for limit. Call it only as the connection ends.
func (c *Client) AwaitBatches(limit time.Duration) { c.flow.awaitConfirms(limit) }
