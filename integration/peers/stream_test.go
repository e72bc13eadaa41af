package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/wire"
)

// streamDriver drives Millrace and RabbitMQ with the code of `millrace bench`.
type streamDriver struct{}

// publish ends after l.Time or roundBytesMax. It counts the confirms until then.
func (streamDriver) publish(r *round, l bench.Load) work {
	runner := r.newRunner(l.Streams, nil)
	return func() (bench.Result, error) {
		if r.isWarmUp { // it awaits all confirms, so that it leaves no backlog
			return runner.Produce(r.ctx, l)
		}
		l.Messages = uint64(roundBytesMax / l.Size)
		ctx, cancel := context.WithTimeout(r.ctx, l.Time)
		defer cancel()
		result, err := runner.Produce(ctx, l)
		if errors.Is(err, context.DeadlineExceeded) {
			err = r.ctx.Err()
		}
		return result, err
	}
}

func (streamDriver) endToEnd(r *round, l bench.Load) work {
	runner := r.newRunner(l.Streams, nil)
	return func() (bench.Result, error) { return runner.EndToEnd(r.ctx, l) }
}

func (streamDriver) create(r *round, count int) []string { return r.createStreams(count, nil) }

func (streamDriver) fillSingly(r *round, l bench.Load) (stream string, fill work) {
	runner := r.newRunner(1, nil)
	return runner.Streams[0], func() (bench.Result, error) { return runner.Produce(r.ctx, l) }
}

func (streamDriver) replayer(r *round, addr, stream string) func(context.Context, func()) error {
	conn := r.dial(addr)
	return func(ctx context.Context, arrived func()) error {
		return r.consume(ctx, conn, client.ConsumerConfig{Stream: stream, Offset: wire.FromOffset(0), Credit: 10}, func([]byte) { arrived() })
	}
}

// consume passes each message to take, until ctx ends.
func (r *round) consume(ctx context.Context, conn *client.Conn, config client.ConsumerConfig, take func(message []byte)) error {
	broken, fail := context.WithCancelCause(r.ctx)
	defer fail(nil)
	config.Ended = fail
	config.Deliver = func(d *client.Delivery) {
		for record, err := range d.Records() {
			if err != nil {
				fail(err)
				return
			}
			take(record.Message)
		}
	}
	consumer, err := conn.Subscribe(r.ctx, config)
	if err != nil {
		return err
	}
	select {
	case <-ctx.Done():
	case <-broken.Done():
	}
	return errors.Join(context.Cause(broken), consumer.Close(r.ctx))
}

// publishersPerConn stays below the protocol's limit of 256.
const publishersPerConn = 250

func (streamDriver) senders(r *round, streams []string) (send func(int, []byte) error, drain func() error) {
	return r.senders(streams, func(int, []uint64) {})
}

func (streamDriver) sendersInTurn(r *round, streams []string, confirmed func(int)) (send func(int, []byte) error, drain func() error) {
	return r.senders(streams, func(stream int, ids []uint64) {
		for _, id := range ids { // each publisher counts from 1
			confirmed(int(id-1)*len(streams) + stream)
		}
	})
}

// senders declares a publisher for each stream, on few connections to the streams' leaders.
func (r *round) senders(streams []string, confirmed func(stream int, ids []uint64)) (send func(int, []byte) error, drain func() error) {
	var publishers []*client.Publisher
	var refused atomic.Bool
	asked, conns, counts := r.dial(r.addrs[0]), map[string]*client.Conn{}, map[string]int{}
	for i, stream := range streams {
		leader, err := asked.Leader(r.ctx, stream)
		check(r.t, err)
		if counts[leader]%publishersPerConn == 0 {
			conns[leader] = r.dial(leader)
		}
		counts[leader]++
		p, err := conns[leader].DeclarePublisher(r.ctx, client.PublisherConfig{
			Stream:    stream,
			Confirmed: func(ids []uint64) { confirmed(i, ids) },
			Refused:   func([]wire.PublishingError) { refused.Store(true) },
		})
		check(r.t, err)
		publishers = append(publishers, p)
	}
	send = func(stream int, body []byte) error {
		if _, err := publishers[stream].Publish(body); err != nil {
			return err
		}
		return publishers[stream].Flush()
	}
	drain = func() error {
		for _, p := range publishers {
			if err := p.Drain(r.ctx); err != nil {
				return err
			}
		}
		if refused.Load() {
			return errors.New("the broker refused a message")
		}
		return nil
	}
	return send, drain
}

func clientConfig(addr string) client.Config {
	return client.Config{Addr: addr, Name: "bench", Timeout: 30 * time.Second}
}

func (r *round) dial(addr string) *client.Conn {
	conn, err := client.Dial(r.ctx, clientConfig(addr))
	check(r.t, err)
	r.t.Cleanup(func() { conn.Close() })
	return conn
}

// newRunner creates streams for this round alone.
func (r *round) newRunner(count int, limits map[string]string) *bench.Runner {
	return &bench.Runner{Config: clientConfig(r.addrs[0]), Streams: r.createStreams(count, limits)}
}

// creatorsMax is the number of connections that create streams at once.
const creatorsMax = 16

// createStreams waits until each stream has a replica on every node. The first node leads a single
// stream. The leaders of several streams are spread over the nodes.
func (r *round) createStreams(count int, limits map[string]string) []string {
	arguments := map[string]string{"queue-leader-locator": "client-local"}
	if count > 1 {
		arguments["queue-leader-locator"] = "least-leaders"
	}
	maps.Copy(arguments, limits)
	streams, errs := streamNames(count), make([]error, min(count, creatorsMax))
	var creators sync.WaitGroup
	for k := range errs {
		conn := r.dial(r.addrs[0])
		creators.Go(func() {
			for i := k; i < count && errs[k] == nil; i += len(errs) {
				errs[k] = conn.Create(r.ctx, streams[i], arguments)
			}
		})
	}
	creators.Wait()
	check(r.t, errors.Join(errs...))
	if len(r.addrs) > 1 {
		r.awaitReplicas(streams)
	}
	return streams
}

func (r *round) awaitReplicas(streams []string) {
	conn := r.dial(r.addrs[0])
	await(r.t, "the replicas", func() error {
		metadata, err := conn.Metadata(r.ctx, streams...)
		check(r.t, err)
		for s := range metadata.Streams.All() {
			if len(s.Replicas) != len(r.addrs)-1 {
				return fmt.Errorf("a stream has %d followers on %d nodes", len(s.Replicas), len(r.addrs))
			}
		}
		return nil
	})
}
