package peers

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
)

// natsDriver drives JetStream with its official client. It publishes asynchronously within the
// load's window, and the client batches its writes. Publishers and readers connect to the stream's
// leader, as they do with the other brokers.
type natsDriver struct{}

// A natsClient is one connection.
type natsClient struct {
	jetstream.JetStream
	failure chan error // the first failed publish
}

func dialNATS(r *round, addr string, window int) *natsClient {
	conn, err := nats.Connect(addr, nats.NoReconnect())
	check(r.t, err)
	r.t.Cleanup(conn.Close)
	c := &natsClient{failure: make(chan error, 1)}
	c.JetStream, err = jetstream.New(conn, jetstream.WithPublishAsyncMaxPending(window),
		jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, _ *nats.Msg, err error) {
			select {
			case c.failure <- err:
			default:
			}
		}))
	check(r.t, err)
	return c
}

// send publishes a message. The client keeps body until it is acknowledged.
func (c *natsClient) send(stream string, body []byte) error {
	_, err := c.PublishAsync(stream, body, jetstream.WithStallWait(30*time.Second))
	return err
}

// drain waits for all acknowledgements.
func (c *natsClient) drain(ctx context.Context) error {
	select {
	case <-c.PublishAsyncComplete():
	case <-ctx.Done():
	}
	select {
	case err := <-c.failure:
		return err
	default:
		return ctx.Err()
	}
}

// createNATSStreams creates streams on all nodes, and returns the addresses of their leaders.
func createNATSStreams(r *round, streams []string) (leaders []string) {
	c := dialNATS(r, r.addrs[0], 1)
	for _, name := range streams {
		await(r.t, "a stream", func() error { // a new cluster may not know all its nodes yet
			ctx, cancel := context.WithTimeout(r.ctx, 2*time.Second)
			defer cancel()
			s, err := c.CreateStream(ctx, jetstream.StreamConfig{Name: name, Storage: jetstream.FileStorage, Replicas: len(r.addrs)})
			if err != nil {
				return err
			}
			leader := r.addrs[0]
			if len(r.addrs) > 1 {
				leader = s.CachedInfo().Cluster.Leader
			}
			if !slices.Contains(r.addrs, leader) {
				return errors.New("the stream has no leader")
			}
			leaders = append(leaders, leader)
			return nil
		})
	}
	return leaders
}

func (natsDriver) create(r *round, count int) []string {
	streams := streamNames(count)
	createNATSStreams(r, streams)
	return streams
}

func (natsDriver) senders(r *round, streams []string) (send func(int, []byte) error, drain func() error) {
	c := dialNATS(r, r.addrs[0], single.Window)
	send = func(stream int, body []byte) error { return c.send(streams[stream], body) }
	return send, func() error { return c.drain(r.ctx) }
}

// sendersInTurn awaits the acknowledgements in the order of the messages, which is exact only for one stream.
func (natsDriver) sendersInTurn(r *round, streams []string, confirmed func(int)) (send func(int, []byte) error, drain func() error) {
	c, pending := dialNATS(r, r.addrs[0], single.Window), make(chan jetstream.PubAckFuture, single.Window)
	r.t.Cleanup(func() { close(pending) })
	go func() {
		i := 0
		for ack := range pending {
			select {
			case <-ack.Ok():
				confirmed(i)
			case <-ack.Err(): // drain reports it
			case <-r.ctx.Done():
			}
			i++
		}
	}()
	send = func(stream int, body []byte) error {
		ack, err := c.PublishAsync(streams[stream], body, jetstream.WithStallWait(30*time.Second))
		if err == nil {
			pending <- ack
		}
		return err
	}
	return send, func() error { return c.drain(r.ctx) }
}

func (natsDriver) publish(r *round, l bench.Load) work {
	if r.isWarmUp {
		l.Window /= 10 // with a sync for each message, a full window takes seconds to drain
	}
	streams := streamNames(l.Streams)
	var clients []*natsClient
	for _, leader := range createNATSStreams(r, streams) {
		clients = append(clients, dialNATS(r, leader, l.Window))
	}
	return func() (bench.Result, error) {
		var sent atomic.Uint64
		var publishers sync.WaitGroup
		body, errs, begin := make([]byte, l.Size), make([]error, len(clients)), time.Now()
		for i, c := range clients {
			publishers.Go(func() {
				for time.Since(begin) < l.Time {
					errs[i] = c.send(streams[i], body)
					if errs[i] != nil {
						return
					}
					sent.Add(1)
				}
				errs[i] = c.drain(r.ctx)
			})
		}
		publishers.Wait()
		return bench.Result{Messages: sent.Load(), PerSecond: float64(sent.Load()) / time.Since(begin).Seconds()}, errors.Join(errs...)
	}
}

func (natsDriver) endToEnd(r *round, l bench.Load) work {
	stream := streamNames(1)[0]
	leader := createNATSStreams(r, []string{stream})[0]
	publisher, arrivals := dialNATS(r, leader, l.Window), newArrivals(int(l.Messages))
	subscribeNATS(r, leader, stream, func(m *nats.Msg) { arrivals.add(dueTime(m.Data)) })
	return func() (bench.Result, error) {
		err := pace(r.ctx, l, func(_ int, body []byte) error { return publisher.send(stream, body) })
		if err := errors.Join(err, publisher.drain(r.ctx)); err != nil {
			return bench.Result{}, err
		}
		latency, err := arrivals.await(r.ctx)
		return bench.Result{Messages: l.Messages, EndToEnd: latency}, err
	}
}

func (d natsDriver) fillSingly(r *round, l bench.Load) (stream string, fill work) {
	stream = d.create(r, 1)[0]
	c := dialNATS(r, r.addrs[0], 1)
	return stream, func() (bench.Result, error) {
		begin := time.Now()
		err := pace(r.ctx, l, func(_ int, body []byte) error {
			_, err := c.Publish(r.ctx, stream, body)
			return err
		})
		return bench.Result{Messages: l.Messages, PerSecond: float64(l.Messages) / time.Since(begin).Seconds()}, err
	}
}

// replayer uses an ordered consumer with the client's default buffer, which sends no acknowledgements.
func (natsDriver) replayer(r *round, addr, stream string) func(context.Context, func()) error {
	c := dialNATS(r, addr, 1)
	return func(ctx context.Context, arrived func()) error {
		consumer, err := c.OrderedConsumer(r.ctx, stream, jetstream.OrderedConsumerConfig{})
		if err != nil {
			return err
		}
		consuming, err := consumer.Consume(func(jetstream.Msg) { arrived() })
		if err != nil {
			return err
		}
		<-ctx.Done()
		consuming.Stop()
		return r.ctx.Err()
	}
}

// subscribeNATS opens the cheapest kind of consumer: it is pushed to, sends no acknowledgements and
// keeps its state in memory. NATS puts it on a random node, so it is created until the leader has it.
func subscribeNATS(r *round, leader, stream string, deliver nats.MsgHandler) {
	c := dialNATS(r, leader, 1)
	await(r.t, "a consumer on the leader", func() error {
		inbox := nats.NewInbox()
		consumer, err := c.CreatePushConsumer(r.ctx, stream, jetstream.ConsumerConfig{
			DeliverSubject: inbox, AckPolicy: jetstream.AckNonePolicy, Replicas: 1, MemoryStorage: true,
		})
		check(r.t, err)
		if info := consumer.CachedInfo(); len(r.addrs) > 1 && info.Cluster.Leader != leader {
			check(r.t, c.DeleteConsumer(r.ctx, stream, info.Name))
			return fmt.Errorf("the consumer is on %s", info.Cluster.Leader)
		}
		_, err = c.Conn().Subscribe(inbox, deliver)
		return err
	})
	check(r.t, c.Conn().Flush())
}
