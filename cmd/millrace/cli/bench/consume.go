package bench

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// Consume makes each consumer read load.Messages from the start of its stream. The stream must hold
// that many. The time runs from the first Subscribe, so that logging in and hanging up do not count.
func (r *Runner) Consume(ctx context.Context, load Load) (Result, error) {
	result := Result{Kind: "consume", Load: load, Started: time.Now()}
	consumers, err := r.consumers(ctx, load, wire.OffsetSpec{Type: wire.OffsetFirst}, nil)
	if err != nil {
		return result, err
	}
	result.Broker = consumers[0].conn.Server.Properties
	err = r.collect(ctx, consumers, &result, consumers[0].connected, nil)
	return result, err
}

// collect waits until all consumers have read their share, and collects their measurements. After a
// failure, they cover the time until then.
func (r *Runner) collect(ctx context.Context, consumers []*consumer, result *Result, begin time.Time, failure error) error {
	for i := 0; i < len(consumers) && failure == nil; i++ {
		select {
		case failure = <-consumers[i].done:
		case <-ctx.Done():
			failure = ctx.Err()
		}
	}
	elapsed := time.Since(begin)
	bytes := uint64(0)
	latency := newHistogram()
	for _, c := range consumers {
		hangUp(c.conn, failure)
		result.Messages += c.taken
		result.OutOfOrder += c.disorder
		bytes += c.bytes
		if c.latency != nil {
			latency.Merge(c.latency)
		}
	}
	result.EndToEnd = summary(latency)
	result.finish(bytes, elapsed)
	if failure != nil {
		return failure
	}
	return r.Server.into(result)
}

// consumer reads on a connection of its own.
type consumer struct {
	conn      *client.Conn
	connected time.Time
	total     *Counters
	messages  uint64 // stop after so many
	done      chan error
	latency   *hdrhistogram.Histogram // nil: count chunks without decoding their records

	taken, bytes, disorder uint64
	next                   chunk.Offset
	begun, ended           bool
}

func (r *Runner) consumers(ctx context.Context, load Load, from wire.OffsetSpec, latencies func() *hdrhistogram.Histogram) ([]*consumer, error) {
	var list []*consumer
	for i := range load.Consumers {
		stream := r.Streams[i%len(r.Streams)]
		conn, err := r.dialReplica(ctx, stream)
		if err != nil {
			return nil, fmt.Errorf("consumer %d: %w", i+1, err)
		}
		c := &consumer{conn: conn, connected: time.Now(), total: &r.Counters, messages: load.Messages, done: make(chan error, 1)}
		if latencies != nil {
			c.latency = latencies()
		}
		if _, err := conn.Subscribe(ctx, client.ConsumerConfig{
			Stream: stream, Offset: from, Deliver: c.deliver, Credit: 100,
			Ended: func(err error) { c.end(fmt.Errorf("consumer %d: %w", i+1, err)) },
		}); err != nil {
			return nil, fmt.Errorf("consumer %d: %w", i+1, err)
		}
		list = append(list, c)
	}
	return list, nil
}

// dialReplica connects to a broker from which a stream is read.
func (r *Runner) dialReplica(ctx context.Context, stream string) (*client.Conn, error) {
	if r.Here {
		return client.Dial(ctx, r.Config)
	}
	return client.DialLeader(ctx, r.Config, stream)
}

func (c *consumer) deliver(d *client.Delivery) {
	if c.ended {
		return
	}
	if c.begun && d.Header.BaseOffset != c.next {
		c.disorder++
	}
	c.begun = true
	c.next = d.Header.Next()
	n := uint64(d.Header.Records)
	c.bytes += uint64(d.Header.DataLength)
	if c.latency != nil {
		if err := c.measure(d); err != nil {
			c.end(err)
			return
		}
	}
	c.taken += n
	c.total.Consumed.Add(n)
	if c.messages > 0 && c.taken >= c.messages {
		c.end(nil)
	}
}

// measure records how late each record of the chunk is.
func (c *consumer) measure(d *client.Delivery) error {
	now := time.Now().UnixNano()
	for m, err := range d.Records() {
		if err != nil {
			return err
		}
		if len(m.Message) < 8 {
			return errors.New("a message that the benchmark did not send")
		}
		due := int64(binary.BigEndian.Uint64(m.Message))
		record(c.latency, time.Duration(now-due), 1)
	}
	return nil
}

// end reports the consumer's result once. Only the connection's goroutine calls it.
func (c *consumer) end(err error) {
	if !c.ended {
		c.ended = true
		c.done <- err
	}
}

// EndToEnd publishes at a fixed rate and measures from when a message was due
// to when a consumer has it.
func (r *Runner) EndToEnd(ctx context.Context, load Load) (Result, error) {
	result := Result{Kind: "e2e", Load: load, Started: time.Now()}
	if load.Messages == 0 {
		load.Messages = uint64(load.Time.Seconds() * float64(load.Rate))
	}
	expected := load
	expected.Messages = load.Messages / uint64(len(r.Streams))
	consumers, err := r.consumers(ctx, expected, wire.OffsetSpec{Type: wire.OffsetNext}, newHistogram)
	if err != nil {
		return result, err
	}
	producers, err := r.producers(ctx, load, &result)
	if err != nil {
		return result, err
	}
	begin := time.Now()
	failure := r.run(ctx, producers, begin)
	failure = r.collect(ctx, consumers, &result, begin, failure)
	result.closeProducers(producers, failure)
	return result, failure
}
