package client

import (
	"context"
	"math"

	"github.com/millrace/millrace/client/position"
	"github.com/millrace/millrace/wire"
)

// A stored offset names the last finished message, and a position the next one to read. Only a position
// can say "begin at offset 0".

// extended reports whether the broker offers Millrace's additions to the protocol.
func (s *Server) extended() bool { return s.Properties[wire.PropertyExtensions] == "true" }

// QueryPosition returns the offset at which a consumer name (reference) goes on. known is false if
// nothing is stored under that name.
func (c *Conn) QueryPosition(ctx context.Context, reference, stream string) (next uint64, known bool, err error) {
	switch offset, err := c.queryStored(ctx, reference, stream); {
	case Code(err) == wire.CodeNoOffset:
		return 0, false, nil
	case err != nil:
		return 0, false, err
	case c.isAtStart(offset):
		return 0, true, nil
	default:
		return min(offset, math.MaxUint64-1) + 1, true, nil
	}
}

// StorePosition is StoreOffset for the offset at which the consumer goes on. RabbitMQ can't store the
// position 0, so it gets nothing in that case.
func (c *Conn) StorePosition(reference, stream string, next uint64) error {
	switch {
	case next > 0:
		return c.StoreOffset(reference, stream, next-1)
	case c.Server.extended():
		return c.StoreOffset(reference, stream, wire.StoredAtStart)
	}
	return nil
}

// StoreStart turns the start of a new consumer name into an offset, if the broker can tell it, and stores that
// position. So the consumer has lag before it finishes a message, and its next run begins at the same one. A start
// beyond the stream's end is not stored. StoreStart returns where to subscribe.
func (c *Conn) StoreStart(ctx context.Context, reference, stream string, start wire.OffsetSpec) (wire.OffsetSpec, error) {
	numbered := start.Type == wire.OffsetAt
	start, err := c.resolve(ctx, stream, start)
	if err != nil || start.Type != wire.OffsetAt {
		return start, err
	}
	if numbered {
		kept, err := c.bounds(ctx, stream)
		offset, ok := position.Storable(start.Offset, kept.from, kept.to)
		if err != nil || !ok {
			return start, err
		}
		start.Offset = offset
	}
	_, _, err = c.storeAndQuery(ctx, reference, stream, start.Offset)
	return start, err
}

// bounds returns the offsets that a stream has. It has no end if the broker does not tell.
func (c *Conn) bounds(ctx context.Context, stream string) (offsetRange, error) {
	stats, err := c.Stats(ctx, stream)
	return boundsIn(stats), err
}

func boundsIn(stats map[string]int64) offsetRange {
	first := stats[wire.StatFirstChunkID] // negative for an empty stream
	last, told := stats[wire.StatCommittedOffset]
	if !told {
		return offsetRange{from: uint64(max(first, 0)), to: math.MaxUint64}
	}
	next := uint64(last + 1)
	return offsetRange{from: min(uint64(first), next), to: max(next, uint64(stats[wire.StatGapEnd]))}
}

// storeAndQuery stores a position, and returns the one that the broker has afterwards.
func (c *Conn) storeAndQuery(ctx context.Context, reference, stream string, next uint64) (stored uint64, known bool, err error) {
	if err := c.StorePosition(reference, stream, next); err != nil {
		return 0, false, err
	}
	return c.QueryPosition(ctx, reference, stream)
}

func (c *Conn) isAtStart(stored uint64) bool {
	return stored == wire.StoredAtStart && c.Server.extended()
}
