package workload

import (
	"errors"
	"fmt"
	"io"
	"log"
	"net/rpc"
	"os"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/message"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

// RabbitMQ's Go client runs in a child process, one for each session. The library can panic in its
// own goroutines when an answer comes late, and it retries a dead node without end. In a child, both
// only end the session. This file is the child: the same program, started with libraryVariable.

const libraryVariable = "TORTURE_LIBRARY"

func init() {
	name := os.Getenv(libraryVariable)
	if name == "" {
		return
	}
	if err := rpc.RegisterName("library", &library{stream: name}); err != nil {
		log.Fatal(err)
	}
	rpc.ServeConn(pipes{os.Stdin, os.Stdout})
	os.Exit(0)
}

type pipes struct {
	io.Reader
	io.WriteCloser
}

// library serves the parent's calls for one stream. They come one at a time.
type library struct {
	stream     string
	env        *stream.Environment
	producer   *stream.Producer
	confirms   stream.ChannelPublishConfirm
	deliveries chan payload
}

// payload is the argument and the result of every call. It is an alias, because net/rpc refuses
// unexported types.
type payload = struct {
	Name   string // an address or a reference
	Number int64  // an offset, or the first publishing id
	Bodies [][]byte
}

func (l *library) Connect(in payload, _ *payload) (err error) {
	l.env, err = stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + in.Name))
	return err
}

func (l *library) Declare(in payload, _ *payload) (err error) {
	if l.producer, err = l.env.NewProducer(l.stream, stream.NewProducerOptions().SetProducerName(in.Name)); err == nil {
		l.confirms = l.producer.NotifyPublishConfirmation()
	}
	return err
}

// Publish returns nil once all messages are confirmed.
func (l *library) Publish(in payload, _ *payload) error {
	var batch []message.StreamMessage
	open := map[int64]bool{}
	for i, body := range in.Bodies {
		batch = append(batch, amqp.NewMessage(body))
		batch[i].SetPublishingId(in.Number + int64(i))
		open[in.Number+int64(i)] = true
	}
	if err := l.producer.BatchSend(batch); err != nil {
		return err
	}
	for list := range l.confirms {
		for _, c := range list {
			if !c.IsConfirmed() {
				return fmt.Errorf("not confirmed: %w", c.GetError())
			}
			delete(open, c.GetPublishingId())
			if len(open) == 0 {
				return nil
			}
		}
	}
	return errNoAnswer
}

func (l *library) Subscribe(in payload, _ *payload) error {
	l.deliveries = make(chan payload)
	_, err := l.env.NewConsumer(l.stream, func(at stream.ConsumerContext, m *amqp.Message) {
		l.deliveries <- payload{Number: at.Consumer.GetOffset(), Bodies: [][]byte{m.GetData()}}
	}, stream.NewConsumerOptions().SetOffset(stream.OffsetSpecification{}.Offset(in.Number)).SetManualCommit())
	return err
}

func (l *library) Receive(_ payload, out *payload) error {
	*out = <-l.deliveries
	return nil
}

func (l *library) Store(in payload, _ *payload) error {
	return l.env.StoreOffset(in.Name, l.stream, in.Number)
}

func (l *library) Query(in payload, out *payload) (err error) {
	if out.Number, err = l.env.QueryOffset(in.Name, l.stream); errors.Is(err, stream.OffsetNotFoundError) {
		out.Number = 0
		err = nil
	}
	return err
}
