package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/wire"
)

// ReliableConsumer is a consumer that reconnects when its connection breaks, or its broker stops or
// sends it away. It resubscribes right after the last delivered chunk, so each message is
// delivered once and in order. ConsumerConfig.Deliver may take any time.
//
// A single active consumer resumes where ConsumerConfig.Update says, because other members of its
// group may have read further.
//
// After a restore, a recovery or a forced promotion, a consumer with a name returns to its stored
// offset; see ConsumerConfig.Rewound. Its names are the property "name" and those passed to StoreOffset.
type ReliableConsumer struct {
	link    recovery
	cfg     ConsumerConfig
	member  member
	current atomic.Pointer[Consumer]
	place   readPosition
	// calling holds a token while Deliver or Update runs. A lost connection may still be in a
	// callback when the next one begins.
	calling  chan struct{}
	timeline atomic.Pointer[timeline] // that of the position
	started  bool                     // the start is resolved, so there is a position

	chunks atomic.Uint64 // delivered
	seen   uint64        // the value of chunks at the last stall check
	checks int           // consecutive checks without a new chunk

	mu         sync.Mutex        // guards what follows
	references map[string]bool   // the consumer's names
	stored     map[string]uint64 // offsets by reference, as StoreOffset got them
}

// idleChecks is the number of seconds without a chunk after which the consumer checks that its
// broker can reach the leader. A partitioned broker would never get new messages.
const idleChecks = 10

// NewReliableConsumer subscribes through the first broker in cfg that answers, and fails at once if
// none does. It reads from the stream's leader, or from another replica if the leader is
// unreachable. cfg.Heartbeat defaults to 3 s here, so a dead machine is detected within 8 s.
func NewReliableConsumer(ctx context.Context, cfg Config, how Recovery, consumer ConsumerConfig) (*ReliableConsumer, error) {
	c := new(ReliableConsumer)
	if err := c.begin(ctx, cfg, how, consumer); err != nil {
		return nil, err
	}
	return c, nil
}

func (c *ReliableConsumer) begin(ctx context.Context, cfg Config, how Recovery, consumer ConsumerConfig) error {
	if err := checkNames(consumer.Stream); err != nil {
		return err
	}
	*c = ReliableConsumer{cfg: consumer, member: how.member, calling: make(chan struct{}, 1), stored: map[string]uint64{}, references: map[string]bool{}}
	if name := consumer.Properties["name"]; name != "" {
		c.references[name] = true
	}
	c.timeline.Store(&timeline{})
	c.place.seenUntil = time.Now().UnixMilli()
	c.link = recovery{attach: c.subscribe, stalled: c.cutOff, onEnd: c.onEnd}
	c.link.seek.stream = consumer.Stream
	c.link.seek.reads = true
	return c.link.begin(ctx, cfg, how)
}

// subscribe starts or resumes reading on a session's connection.
func (c *ReliableConsumer) subscribe(ctx context.Context, s *session) error {
	if err := c.followTimeline(ctx, s.conn); err != nil {
		return err
	}
	if err := c.resolveStart(ctx, s.conn); err != nil {
		return err
	}
	c.started = true
	cfg := c.cfg
	if s.conn.Server.extended() {
		cfg.Properties = map[string]string{}
		if id := c.timeline.Load().id; id != 0 {
			cfg.Properties[wire.PropertyTimeline] = strconv.FormatInt(id, 10)
		}
		c.member.join(cfg.Properties)
		maps.Copy(cfg.Properties, c.cfg.Properties)
	}
	if next := c.place.handTo(s); next > 0 {
		cfg.Offset = wire.FromOffset(next)
	}
	var from uint64 // a replica that lags may begin before it
	if cfg.Offset.Type == wire.OffsetAt {
		from = cfg.Offset.Offset
	}
	cfg.Ended = s.lose
	cfg.Deliver = func(d *Delivery) {
		if !c.beginCall(s.conn) {
			return
		}
		defer c.endCall()
		if !c.place.advance(s, max(from, uint64(d.Header.Next())), int64(d.Header.Timestamp)) {
			return
		}
		c.cfg.Deliver(d)
		c.chunks.Add(1)
		c.link.progress.Store(true)
	}
	if update := cfg.Update; update != nil {
		cfg.Update = func(active bool) wire.OffsetSpec {
			if !c.beginCall(s.conn) {
				return wire.OffsetSpec{}
			}
			defer c.endCall()
			return update(active)
		}
	}
	if update := cfg.updateVia; update != nil {
		cfg.updateVia = func(via *Consumer, active bool) wire.OffsetSpec {
			if !c.beginCall(s.conn) {
				return wire.OffsetSpec{}
			}
			defer c.endCall()
			if via.ended.Load() { // the next subscription may have begun its activation
				return wire.OffsetSpec{}
			}
			return update(via, active)
		}
	}
	current, err := s.conn.Subscribe(ctx, cfg)
	if err != nil {
		return err
	}
	c.current.Store(current)
	return c.storeAll(s.conn) // the previous broker may have stopped before forwarding them
}

// beginCall waits until no other callback runs. It returns false once conn has ended. A blocked
// callback can outlast any number of connections, and each would keep its goroutine and buffer.
func (c *ReliableConsumer) beginCall(conn *Conn) bool {
	select {
	case c.calling <- struct{}{}:
	case <-conn.Done():
		return false
	}
	if conn.Err() != nil { // an earlier chunk may have been dropped, so this one must not pass
		c.endCall()
		return false
	}
	return true
}

func (c *ReliableConsumer) endCall() { <-c.calling }

// StoreOffset stores how far the reference has read, and resends the offset after a reconnect. A
// nil error does not prove that it was stored; use AwaitStored for that. After a rewind it ignores
// offsets that were not delivered again.
func (c *ReliableConsumer) StoreOffset(reference string, offset uint64) error {
	if err := checkNames(reference); err != nil {
		return err
	}
	c.mu.Lock()
	var conn *Conn
	if !c.place.isStale(offset) {
		c.references[reference] = true
		c.stored[reference] = offset
		conn = c.Conn()
	}
	c.mu.Unlock()
	if conn != nil {
		_ = conn.StoreOffset(reference, c.cfg.Stream, offset) // resent after a reconnect
	}
	return c.Err()
}

func (c *ReliableConsumer) storeAll(conn *Conn) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for reference, offset := range c.stored {
		if err := conn.StoreOffset(reference, c.cfg.Stream, offset); err != nil {
			return err
		}
	}
	return nil
}

// AwaitStored waits until a broker has accepted every offset passed to StoreOffset.
func (c *ReliableConsumer) AwaitStored(ctx context.Context) error {
	for {
		err := c.confirmStored(ctx)
		if err == nil || c.Err() != nil || !wait.Sleep(ctx, pauseFirst) {
			return err
		}
	}
}

// confirmStored resends the offsets and queries one of them. A broker handles a connection's
// commands in order, so the response proves that it has handled them all.
func (c *ReliableConsumer) confirmStored(ctx context.Context) error {
	conn := c.Conn()
	if conn == nil {
		return c.Outage()
	}
	if err := c.storeAll(conn); err != nil {
		return err
	}
	c.mu.Lock()
	var reference string
	for reference = range c.stored {
	}
	c.mu.Unlock()
	if reference == "" {
		return nil
	}
	_, err := conn.QueryOffset(ctx, reference, c.cfg.Stream)
	return err
}

// resolveStart fixes the start offset on the first subscription. It resolves "next" and "last" to a
// number, or else a reconnect before the first chunk would skip messages. It leaves them alone for
// a single active consumer, which starts only when it is activated.
func (c *ReliableConsumer) resolveStart(ctx context.Context, conn *Conn) (err error) {
	offset := c.cfg.Offset
	if c.cfg.Start != nil {
		switch offset, err = c.cfg.Start(ctx, conn); {
		case err != nil && conn.Err() == nil && ctx.Err() == nil && Code(err) != wire.CodeStreamNotAvailable:
			return &callbackError{err}
		case err != nil:
			return err // another broker may serve it
		}
	}
	if c.cfg.Properties["single-active-consumer"] == "" {
		if offset, err = conn.pinOffset(ctx, c.cfg.Stream, offset); err != nil {
			return err
		}
	}
	c.cfg.Offset = offset
	c.cfg.Start = nil
	return nil
}

// pinOffset turns "next" and "last" into a number, if the broker can tell it.
func (c *Conn) pinOffset(ctx context.Context, stream string, offset wire.OffsetSpec) (wire.OffsetSpec, error) {
	if !position.IsRelative(offset) {
		return offset, nil
	}
	return c.resolve(ctx, stream, offset)
}

// resolve turns any start into a number, if the broker can tell it.
func (c *Conn) resolve(ctx context.Context, stream string, offset wire.OffsetSpec) (wire.OffsetSpec, error) {
	resolves := slices.ContainsFunc(c.Server.Versions, func(v wire.CommandVersion) bool { return v.Key == wire.KeyResolveOffsetSpec })
	if offset.Type == wire.OffsetAt || !resolves {
		return offset, nil
	}
	at, err := c.ResolveOffset(ctx, stream, offset)
	if Code(err) == wire.CodeNoOffset {
		return offset, nil
	}
	return wire.FromOffset(at), err
}

// cutOff reports whether the broker has delivered nothing for a while and can't reach the leader.
func (c *ReliableConsumer) cutOff(ctx context.Context, conn *Conn) bool {
	if len(c.calling) > 0 { // a callback runs, so nothing would read the answer to a probe
		return false
	}
	progress := func() uint64 { return c.chunks.Load() + conn.raw.continued.Load() } // a chunk takes long on a slow link
	if current := progress(); current != c.seen {
		c.checks = 0
		c.seen = current
		return false
	}
	c.checks++
	return c.checks%idleChecks == 0 && !reachesLeader(ctx, conn, c.cfg.Stream) && progress() == c.seen
}

func (c *ReliableConsumer) onEnd(err error) {
	if c.cfg.Ended != nil && !errors.Is(err, ErrClosed) {
		c.cfg.Ended(err)
	}
}

// Credit allows n more chunks, with ConsumerConfig.ManualCredit. A new subscription
// begins with ConsumerConfig.Credit again.
func (c *ReliableConsumer) Credit(n uint16) { c.current.Load().Credit(n) }

// Conn is the present connection, nil while there is none. It may end at any time.
func (c *ReliableConsumer) Conn() *Conn { return c.link.conn() }

// Outage returns why the consumer is not subscribed, or nil if it is.
func (c *ReliableConsumer) Outage() error {
	outage, _ := c.link.why()
	return outage
}

// Err returns why the consumer has ended for good, or nil. The reasons are ErrClosed, ErrNoBroker,
// ErrStreamReplaced, a deleted stream and a lost permission.
func (c *ReliableConsumer) Err() error {
	_, err := c.link.why()
	return err
}

// Close ends the consumer and its connection, and waits for a running callback. It must not be
// called by a callback.
func (c *ReliableConsumer) Close() {
	c.link.end()
	c.calling <- struct{}{}
	c.endCall()
}
