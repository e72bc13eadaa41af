package client

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"

	"github.com/millrace/millrace/wire"
)

// A restore, a recovery or a forced promotion may lose what a consumer has produced from its messages, so it
// rewinds the stored offsets. A running consumer that resumed from memory would undo that. This file
// makes a ReliableConsumer give up its position instead. The broker closes the remaining race: it serves a
// subscription only on the timeline that the subscription names.

// followTimeline compares the stream with that of the last subscription, and rewinds after a fork.
func (c *ReliableConsumer) followTimeline(ctx context.Context, conn *Conn) error {
	now, err := conn.timeline(ctx, c.cfg.Stream)
	if Code(err) == wire.CodeStreamNotAvailable {
		return nil // a replica may be readable even though statistics are unavailable
	}
	if err == nil && c.started {
		err = now.continues(*c.timeline.Load())
	}
	if errors.Is(err, errForked) {
		err = c.rewind(ctx, conn)
	}
	if err == nil && now.id != 0 {
		c.timeline.Store(&now)
	}
	return err
}

// rewind replaces the position, and drops the offsets that wait to be stored.
func (c *ReliableConsumer) rewind(ctx context.Context, conn *Conn) error {
	select {
	case c.calling <- struct{}{}:
		defer c.endCall()
	case <-ctx.Done():
		return ctx.Err()
	}
	find := c.storedStart
	if len(c.names()) == 0 {
		find = c.firstUnseen
	}
	from, err := find(ctx, conn)
	if err != nil {
		return err
	}
	c.cfg.Offset = from
	c.mu.Lock()
	c.place.forget()
	clear(c.stored)
	c.mu.Unlock()
	if c.cfg.Rewound != nil {
		c.cfg.Rewound(from)
	}
	return nil
}

func (c *ReliableConsumer) names() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Keys(c.references))
}

// storedStart returns the lowest stored position of the consumer's names. A name without one is newer
// than the surviving state, so all its work may be lost.
func (c *ReliableConsumer) storedStart(ctx context.Context, conn *Conn) (wire.OffsetSpec, error) {
	lowest := uint64(math.MaxUint64)
	for _, name := range c.names() {
		next, known, err := conn.QueryPosition(ctx, name, c.cfg.Stream)
		if !known {
			return wire.OffsetSpec{Type: wire.OffsetFirst}, err
		}
		lowest = min(lowest, next)
	}
	return wire.FromOffset(lowest), nil
}

// firstUnseen returns where a consumer without a name goes on. That is its old position, unless the
// stream has left no offset gap. New messages then have old offsets, and only their time reveals them.
func (c *ReliableConsumer) firstUnseen(ctx context.Context, conn *Conn) (wire.OffsetSpec, error) {
	from := c.cfg.Offset
	next, seenUntil := c.place.reached()
	if next > 0 {
		from = wire.FromOffset(next)
	}
	if from.Type != wire.OffsetAt {
		return from, nil
	}
	newer, err := conn.ResolveOffset(ctx, c.cfg.Stream, wire.FromTimestamp(seenUntil+1))
	return wire.FromOffset(min(from.Offset, newer)), err
}
