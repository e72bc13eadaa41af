package peers

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/internal/cli/bench"
	"github.com/millrace/millrace/wire"
)

// streamDriver drives Millrace and RabbitMQ with the code of `millrace bench`.
type streamDriver struct{}

func (streamDriver) publish(r *round, l bench.Load) work {
	runner := r.newRunner(l.Streams, nil)
	return func() (bench.Result, error) { return runner.Produce(r.ctx, l) }
}

func (streamDriver) endToEnd(r *round, l bench.Load) work {
	runner := r.newRunner(l.Streams, nil)
	return func() (bench.Result, error) { return runner.EndToEnd(r.ctx, l) }
}

func (streamDriver) create(r *round, streams []string) { r.createStreams(streams, nil) }

// publishersPerConn stays below the protocol's limit of 256.
const publishersPerConn = 250

func (streamDriver) senders(r *round, streams []string) (send func(int, []byte) error, drain func() error) {
	return r.senders(streams, func(int, []uint64) {})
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

// deletionsMax is the number of streams above which a new start is quicker than deleting them.
const deletionsMax = 100

func (r *round) createStreams(streams []string, arguments map[string]string) *client.Conn {
	if r.stop != nil && len(streams) > deletionsMax {
		r.t.Cleanup(r.stop)
	}
	conn := r.dial(r.addrs[0])
	for _, stream := range streams {
		check(r.t, conn.Create(r.ctx, stream, arguments))
		if r.stop != nil && len(streams) <= deletionsMax {
			r.t.Cleanup(func() { check(r.t, conn.Delete(context.Background(), stream)) })
		}
	}
	return conn
}

// newRunner creates streams, and waits until each has a replica on every node. The first node leads
// a single stream. The leaders of several streams are spread over the nodes.
func (r *round) newRunner(count int, limits map[string]string) *bench.Runner {
	arguments := map[string]string{"queue-leader-locator": "client-local"}
	if count > 1 {
		arguments["queue-leader-locator"] = "least-leaders"
	}
	maps.Copy(arguments, limits)
	streams := streamNames(count)
	conn := r.createStreams(streams, arguments)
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
	return &bench.Runner{Config: clientConfig(r.addrs[0]), Streams: streams}
}
