package workload

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/logs"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"

	"github.com/millrace/millrace/integration/goclient/torture/history"
)

// These clients use RabbitMQ's Go client. They reconnect by themselves, because the backoff of its
// package ha is longer than the time between two faults.

func init() { logs.SetLogger(silent{}) }

// silent drops the library's log, which reports every broken connection.
type silent struct{}

func (silent) Info(string, ...any)  {}
func (silent) Error(string, ...any) {}
func (silent) Debug(string, ...any) {}
func (silent) Warn(string, ...any)  {}

// bounded gives up on a call that takes too long. The library retries a dead node without end. If
// the call returns later, its connections are closed.
func bounded[T any](env *stream.Environment, call func() (T, error)) (none T, _ error) {
	var value T
	done := make(chan error)
	go func() {
		var err error
		value, err = call()
		done <- err
	}()
	select {
	case err := <-done:
		return value, err
	case <-time.After(2 * timeout):
		go func() {
			<-done
			_ = env.Close() // never fails
		}()
		return none, errNoAnswer
	}
}

func (s *session) dialOfficial() (*stream.Environment, error) {
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().
		SetUri("rabbitmq-stream://guest:guest@" + s.randomNode().stream).SetRPCTimeout(timeout))
	if err == nil {
		s.disconnect = func() { go env.Close() }
	}
	return env, err
}

func declareOfficial(s *session, reference string) (*publisher, error) {
	env, err := s.dialOfficial()
	if err != nil {
		return nil, err
	}
	producer, err := bounded(env, func() (*stream.Producer, error) {
		return env.NewProducer(s.stream.Name, stream.NewProducerOptions().SetProducerName(reference))
	})
	if err != nil {
		return nil, err
	}
	p, confirms := newPublisher(s, reference), producer.NotifyPublishConfirmation()
	go func() {
		for list := range confirms {
			for _, c := range list {
				if c.IsConfirmed() {
					offer(p.answers, answer{uint64(c.GetPublishingId()), history.OK})
				} else { // the library reports a refusal in the same way as a broken connection
					offer(p.ended, errors.Join(errNoAnswer, c.GetError()))
				}
			}
		}
	}()
	p.send = func(op *history.Op, bodies [][]byte) (bool, error) {
		var batch []message.StreamMessage
		for i, body := range bodies {
			batch = append(batch, amqp.NewMessage(body))
			batch[i].SetPublishingId(int64(op.Messages[0].First) + int64(i))
		}
		return false, producer.BatchSend(batch)
	}
	return p, nil
}

// officialConsumer follows the stream, and reconnects when messages stop coming.
func officialConsumer() behaviour {
	var next atomic.Uint64
	return func(s *session) error {
		env, err := s.dialOfficial()
		if err != nil {
			return err
		}
		from := next.Load()
		s.subscribing(from, "", "")
		options := stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.Offset(int64(from))).SetManualCommit()
		_, err = bounded(env, func() (*stream.Consumer, error) {
			return env.NewConsumer(s.stream.Name, func(at stream.ConsumerContext, m *amqp.Message) {
				op := s.begin(history.Deliver, "")
				op.Offset, op.Messages = uint64(at.Consumer.GetOffset()), appendMessage(nil, m.GetData())
				s.record(op, history.OK, nil)
				s.progress(op)
				next.Store(op.Offset + 1)
			}, options)
		})
		for err == nil && s.sleep(timeout) && next.Load() != from {
			from = next.Load()
		}
		return err
	}
}

func officialOffsetWriter(values func() uint64) behaviour {
	const reference = "single"
	return func(s *session) error {
		env, err := s.dialOfficial()
		if err != nil {
			return err
		}
		store := func(value uint64) error {
			_, err := bounded(env, func() (any, error) { return nil, env.StoreOffset(reference, s.stream.Name, int64(value)) })
			return err
		}
		return s.writeOffsets(reference, values, store, func() (uint64, error) {
			value, err := bounded(env, func() (int64, error) { return env.QueryOffset(reference, s.stream.Name) })
			if errors.Is(err, stream.OffsetNotFoundError) {
				return 0, nil
			}
			return uint64(value), err
		})
	}
}
