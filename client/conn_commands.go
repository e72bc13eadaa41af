package client

import (
	"context"
	"slices"

	"github.com/millrace/millrace/wire"
)

// request builds a request with a new correlation id, sends it and checks the response's type. It first checks
// the names that the request carries.
func request[A wire.Command](ctx context.Context, c *Conn, make func(id uint32) wire.Command, names ...string) (none A, _ error) {
	if err := checkNames(names...); err != nil {
		return none, err
	}
	id := c.nextID()
	q := make(id)
	answer, err := c.call(ctx, id, q)
	if err != nil {
		return none, err
	}
	a, ok := answer.(A)
	if !ok || a.Key() != q.Key().Answer() {
		return a, &wire.DecodeError{Key: answer.Key(), Field: "correlation id", Index: -1, Err: wire.ErrUnknownKey}
	}
	return a, nil
}

// requestOK sends a request whose response carries only a code.
func (c *Conn) requestOK(ctx context.Context, make func(id uint32) wire.Command, names ...string) error {
	a, err := request[*wire.Response](ctx, c, make, names...)
	if err != nil {
		return err
	}
	return check(a.To, a.Code)
}

// Create makes a stream.
func (c *Conn) Create(ctx context.Context, stream string, arguments map[string]string) error {
	return c.requestOK(ctx, func(id uint32) wire.Command {
		return &wire.Create{Correlation: id, Stream: stream, Arguments: wire.PropertiesFrom(arguments)}
	}, stream)
}

// Delete removes a stream.
func (c *Conn) Delete(ctx context.Context, stream string) error {
	return c.requestOK(ctx, func(id uint32) wire.Command { return &wire.Delete{Correlation: id, Stream: stream} }, stream)
}

// Metadata returns the leaders and replicas of streams. Each stream has its own response code.
func (c *Conn) Metadata(ctx context.Context, streams ...string) (*wire.MetadataResponse, error) {
	return request[*wire.MetadataResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.Metadata{Correlation: id, Streams: wire.StringsOf(streams...)}
	}, streams...)
}

// Stats returns a stream's statistics by name. Offsets are −1 if the stream is empty.
func (c *Conn) Stats(ctx context.Context, stream string) (map[string]int64, error) {
	a, err := request[*wire.StreamStatsResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.StreamStats{Correlation: id, Stream: stream}
	}, stream)
	if err != nil {
		return nil, err
	}
	stats := map[string]int64{}
	for s := range a.Stats.All() {
		stats[s.Name] = s.Value
	}
	return stats, check(wire.KeyStreamStats, a.Code)
}

// StoreOffset stores an offset under a consumer name (reference). The broker does not respond, so a nil
// error does not prove that it was stored.
func (c *Conn) StoreOffset(reference, stream string, offset uint64) error {
	if err := checkNames(reference, stream); err != nil {
		return err
	}
	return c.SendCommand(&wire.StoreOffset{Reference: reference, Stream: stream, Offset: offset})
}

// QueryOffset returns the reference's stored offset. If there is none, Code(err) is CodeNoOffset.
func (c *Conn) QueryOffset(ctx context.Context, reference, stream string) (uint64, error) {
	offset, err := c.queryStored(ctx, reference, stream)
	if c.isAtStart(offset) {
		return 0, check(wire.KeyQueryOffset, wire.CodeNoOffset)
	}
	return offset, err
}

// queryStored may return wire.StoredAtStart.
func (c *Conn) queryStored(ctx context.Context, reference, stream string) (uint64, error) {
	a, err := request[*wire.QueryOffsetResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.QueryOffset{Correlation: id, Reference: reference, Stream: stream}
	}, reference, stream)
	if err != nil {
		return 0, err
	}
	return a.Offset, check(wire.KeyQueryOffset, a.Code)
}

// QuerySequence returns the last publishing id of a publisher's reference, 0 if
// it has none.
func (c *Conn) QuerySequence(ctx context.Context, reference, stream string) (uint64, error) {
	a, err := request[*wire.QueryPublisherSequenceResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.QueryPublisherSequence{Correlation: id, Reference: reference, Stream: stream}
	}, reference, stream)
	if err != nil {
		return 0, err
	}
	return a.Sequence, check(wire.KeyQueryPublisherSequence, a.Code)
}

// ResolveOffset returns the base offset of the first chunk that a subscription at spec would get.
func (c *Conn) ResolveOffset(ctx context.Context, stream string, spec wire.OffsetSpec) (uint64, error) {
	a, err := request[*wire.ResolveOffsetSpecResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.ResolveOffsetSpec{Correlation: id, Stream: stream, Offset: spec}
	}, stream)
	if err != nil {
		return 0, err
	}
	return a.Offset, check(wire.KeyResolveOffsetSpec, a.Code)
}

// CreateSuperStream makes a super stream of partitions, bound by keys.
func (c *Conn) CreateSuperStream(ctx context.Context, name string, partitions, keys []string, arguments map[string]string) error {
	return c.requestOK(ctx, func(id uint32) wire.Command {
		return &wire.CreateSuperStream{Correlation: id, Name: name, Partitions: wire.StringsOf(partitions...),
			BindingKeys: wire.StringsOf(keys...), Arguments: wire.PropertiesFrom(arguments)}
	}, slices.Concat([]string{name}, partitions, keys)...)
}

// DeleteSuperStream removes a super stream and its partitions.
func (c *Conn) DeleteSuperStream(ctx context.Context, name string) error {
	return c.requestOK(ctx, func(id uint32) wire.Command { return &wire.DeleteSuperStream{Correlation: id, Name: name} }, name)
}

// Partitions returns the partitions of a super stream, in their order.
func (c *Conn) Partitions(ctx context.Context, superStream string) ([]string, error) {
	a, err := request[*wire.PartitionsResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.Partitions{Correlation: id, SuperStream: superStream}
	}, superStream)
	if err != nil {
		return nil, err
	}
	return a.Streams.Slice(), check(wire.KeyPartitions, a.Code)
}

// Route returns the partitions that a routing key is bound to.
func (c *Conn) Route(ctx context.Context, superStream, routingKey string) ([]string, error) {
	a, err := request[*wire.RouteResponse](ctx, c, func(id uint32) wire.Command {
		return &wire.Route{Correlation: id, RoutingKey: routingKey, SuperStream: superStream}
	}, superStream, routingKey)
	if err != nil {
		return nil, err
	}
	return a.Streams.Slice(), check(wire.KeyRoute, a.Code)
}
