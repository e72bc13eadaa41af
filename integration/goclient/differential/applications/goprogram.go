package applications

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/amqp"
	"github.com/rabbitmq/rabbitmq-stream-go-client/pkg/stream"
)

// Go is the Program for RabbitMQ's Go client.
func Go(_ context.Context, address string, in io.Reader, out io.Writer) error {
	env, err := stream.NewEnvironment(stream.NewEnvironmentOptions().SetUri("rabbitmq-stream://guest:guest@" + address + "/%2f").SetRPCTimeout(hangs))
	if err != nil {
		return err
	}
	var consumers []*stream.Consumer
	lines := bufio.NewScanner(in)
	for lines.Scan() && lines.Text() != "" {
		for _, from := range strings.Fields(lines.Text())[5:] {
			c, err := consume(env, from, lines.Text(), out)
			if err != nil {
				return errors.Join(err, env.Close())
			}
			consumers = append(consumers, c)
		}
	}
	fmt.Fprintln(out, "ready")
	lines.Scan()
	for _, c := range consumers {
		err = errors.Join(err, c.Close())
	}
	return errors.Join(err, env.Close())
}

func consume(env *stream.Environment, from, line string, out io.Writer) (*stream.Consumer, error) {
	var name, kind, tracking, start string
	var value int64
	if _, err := fmt.Sscan(line, &name, &kind, &tracking, &start, &value); err != nil {
		return nil, err
	}
	var at stream.OffsetSpecification
	own := map[string]stream.OffsetSpecification{"first": at.First(), "last": at.Last(), "next": at.Next(), "offset": at.Offset(value), "time": at.Timestamp(value)}[start]
	resume := func() stream.OffsetSpecification {
		if tracking == "automatic" || tracking == "manual" {
			if stored, err := env.QueryOffset(name, from); err == nil {
				return at.Offset(stored + 1)
			}
		}
		return own
	}
	options := stream.NewConsumerOptions()
	switch kind {
	case "group":
		options.SetOffset(own).SetConsumerName(name).SetSingleActiveConsumer(stream.NewSingleActiveConsumer(func(string, bool) stream.OffsetSpecification { return resume() }))
	case "named":
		options.SetOffset(resume()).SetConsumerName(name)
	default:
		options.SetOffset(own)
	}
	if tracking == "automatic" {
		options.SetAutoCommit(stream.NewAutoCommitStrategy().SetFlushInterval(time.Second))
	}
	return env.NewConsumer(from, func(c stream.ConsumerContext, m *amqp.Message) {
		if tracking == "manual" {
			_ = c.Consumer.StoreOffset() // a failure shows as repeats
		}
		fmt.Fprintf(out, "%s %d %s\n", name, c.Consumer.GetOffset(), m.GetData())
	}, options)
}
