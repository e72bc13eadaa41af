package pipeline

import (
	"context"
	"errors"
	"log"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/internal/wait"
)

// These programs use RabbitMQ's Go client. Each function is one session of a reconnect loop. The
// library's package ha waits up to 15 s before each attempt, which is longer than the time between
// two faults.

// officialSession ends with the first error of any of the library's callbacks.
type officialSession struct {
	env  *stream.Environment
	ctx  context.Context
	fail context.CancelCauseFunc
	mu   sync.Mutex // is held by step
}

func (a *app) withSession(ctx context.Context, use func(*officialSession) error) error {
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + a.Stream).
		SetRequestedHeartbeat(heartbeat).SetRPCTimeout(heartbeat))
	if err != nil {
		return err
	}
	defer env.Close()
	s := &officialSession{env: env}
	s.ctx, s.fail = context.WithCancelCause(ctx)
	s.fail(use(s))
	return context.Cause(s.ctx)
}

// step runs the work of one callback at a time. After a failure it runs none, so that no offset
// passes the failed message.
func (s *officialSession) step(work func() error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.ctx.Err() != nil {
		return
	}
	if err := work(); err != nil {
		s.fail(err)
	}
}

// officialProducer reconnects by itself, as those of package ha do, and resends as the manual advises.
type officialProducer struct {
	env      *stream.Environment
	stream   string
	producer *stream.Producer // nil while it has no connection
	confirms stream.ChannelPublishConfirm
}

// publish sends a document with its region as the filter value, until it is confirmed.
func (p *officialProducer) publish(ctx context.Context, body []byte) error {
	for more := true; more; more = wait.Sleep(ctx, reconnectAfter) {
		err := p.attempt(ctx, body)
		if err == nil {
			return nil
		}
		log.Println("publish to", p.stream+":", err)
		p.close()
	}
	return ctx.Err()
}

// close reads the confirms to their end, because the library blocks on an unread one. That also
// waits for a close that the library has begun, whose connection a new producer might get.
func (p *officialProducer) close() {
	if p.producer == nil {
		return
	}
	defer watchdog().Stop()
	go p.producer.Close()
	for range p.confirms {
	}
	p.producer = nil
}

// hungAfter exceeds all of the library's own timeouts.
const hungAfter = 45 * time.Second

// watchdog ends the program unless it is stopped in time, as a liveness probe would. A worker whose
// library hangs would keep its partitions for ever.
func watchdog() *time.Timer {
	return time.AfterFunc(hungAfter, func() { log.Fatal("a call of the library hangs") })
}

func (p *officialProducer) attempt(ctx context.Context, body []byte) error {
	defer watchdog().Stop()
	if p.producer == nil {
		region := func(m message.StreamMessage) string { return decode[document](m.GetData()[0]).Region }
		producer, err := p.env.NewProducer(p.stream, stream.NewProducerOptions().SetFilter(stream.NewProducerFilter(region)))
		if err != nil {
			return err
		}
		p.producer = producer
		p.confirms = producer.NotifyPublishConfirmation()
	}
	if err := p.producer.BatchSend([]message.StreamMessage{amqp.NewMessage(body)}); err != nil {
		return err
	}
	select {
	case list := <-p.confirms:
		if len(list) == 1 && list[0].IsConfirmed() {
			return nil
		}
	case <-ctx.Done():
	}
	return errNotConfirmed
}

func untilClosed[T any](ctx context.Context, closed <-chan T) error {
	select {
	case <-closed:
	case <-ctx.Done():
	}
	return errConsumerGone
}

func officialPublisher(ctx context.Context, a *app) error {
	return a.withSession(ctx, func(s *officialSession) error {
		var producers []*officialProducer
		for _, partition := range partitions {
			producers = append(producers, &officialProducer{env: s.env, stream: partition})
		}
		return a.publishOrders(ctx, func(n int, body []byte) error { return producers[n%len(producers)].publish(ctx, body) })
	})
}

func officialWorker(ctx context.Context, a *app) error {
	return a.withSession(ctx, func(s *officialSession) error {
		producer := &officialProducer{env: s.env, stream: invoices}
		handle := func(c stream.ConsumerContext, m *amqp.Message) {
			offset := c.Consumer.GetOffset()
			s.step(func() error {
				if err := producer.publish(s.ctx, invoiceFor(m.GetData(), c.Consumer.GetStreamName())); err != nil {
					return err
				}
				return c.Consumer.StoreCustomOffset(offset)
			})
		}
		group, err := s.env.NewSuperStreamConsumer(orders, handle, stream.NewSuperStreamConsumerOptions().
			SetConsumerName(billing).SetManualCommit().SetSingleActiveConsumer(stream.NewSingleActiveConsumer(s.afterStored)))
		if err != nil {
			return err
		}
		return untilClosed(s.ctx, group.NotifyPartitionClose(len(partitions)))
	})
}

// afterStored tells where a worker continues when it gets a partition.
func (s *officialSession) afterStored(partition string, active bool) stream.OffsetSpecification {
	start := stream.OffsetSpecification{}.First()
	s.step(func() error {
		if !active {
			return nil
		}
		stored, err := s.env.QueryOffset(billing, partition)
		if errors.Is(err, stream.OffsetNotFoundError) {
			return nil
		}
		start = start.Offset(stored + 1)
		return err
	})
	return start
}

// fileSink keeps its offset in a file, which no command of the cluster can rewind.
func fileSink(ctx context.Context, a *app) error {
	file := filepath.Join(a.Dir, a.name)
	start := stream.OffsetSpecification{}.First()
	if text, err := os.ReadFile(file); err == nil {
		start = start.Offset(decode[int64](text) + 1)
	}
	return a.withSession(ctx, func(s *officialSession) error {
		reader, err := s.env.NewConsumer(invoices, func(c stream.ConsumerContext, m *amqp.Message) {
			s.step(func() error {
				a.process(m.GetData())
				if err := os.WriteFile(file+".new", encode(c.Consumer.GetOffset()), 0o600); err != nil {
					return err
				}
				return os.Rename(file+".new", file)
			})
		}, stream.NewConsumerOptions().SetOffset(start).SetManualCommit())
		if err != nil {
			return err
		}
		return untilClosed(s.ctx, reader.NotifyClose())
	})
}

// groupSink relies on the broker to resume its group. It looks for a stored offset as the Java client does, but
// always answers `next`, as the Python client does.
func groupSink(ctx context.Context, a *app) error {
	return a.withSession(ctx, func(s *officialSession) error {
		listener := stream.NewSingleActiveConsumer(func(string, bool) stream.OffsetSpecification {
			_, _ = s.env.QueryOffset(a.name, invoices)
			return stream.OffsetSpecification{}.Next()
		})
		reader, err := s.env.NewConsumer(invoices, func(c stream.ConsumerContext, m *amqp.Message) {
			offset := c.Consumer.GetOffset()
			s.step(func() error {
				a.process(m.GetData())
				return c.Consumer.StoreCustomOffset(offset)
			})
		}, stream.NewConsumerOptions().SetConsumerName(a.name).SetManualCommit().SetSingleActiveConsumer(listener))
		if err != nil {
			return err
		}
		return untilClosed(s.ctx, reader.NotifyClose())
	})
}
