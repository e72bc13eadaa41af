package pipeline

import (
	"cmp"
	"context"
	"errors"
	"strconv"

	amqp "github.com/rabbitmq/amqp091-go"
)

// These programs speak AMQP 0-9-1. Each function is one session of a reconnect loop.

const prefetch = 100

var (
	errNotConfirmed = errors.New("the message is not confirmed")
	errConsumerGone = errors.New("the subscription has ended")
)

func (a *app) withChannel(ctx context.Context, use func(*amqp.Channel) error) error {
	conn, err := amqp.DialConfig("amqp://guest:guest@"+a.AMQP, amqp.Config{Heartbeat: heartbeat})
	if err != nil {
		return err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { conn.Close() })()
	channel, err := conn.Channel()
	if err != nil {
		return err
	}
	return use(channel)
}

func amqpPublisher(ctx context.Context, a *app) error {
	return a.withChannel(ctx, func(channel *amqp.Channel) error {
		if err := channel.Confirm(false); err != nil {
			return err
		}
		return a.publishOrders(ctx, func(n int, body []byte) error {
			confirm, err := channel.PublishWithDeferredConfirm(orders, strconv.Itoa(n%len(partitions)), false, false, amqp.Publishing{Body: body})
			if err != nil || !confirm.Wait() {
				return cmp.Or(err, errNotConfirmed)
			}
			return nil
		})
	})
}

// amqpSink lets the broker store its acks.
func amqpSink(ctx context.Context, a *app) error {
	arguments := amqp.Table{"x-stream-offset": "first", "x-stream-offset-reference": a.name}
	if a.is(fromNext) {
		arguments["x-stream-offset"] = "next"
	}
	if a.region != "" {
		arguments["x-stream-filter"] = a.region
		arguments["x-stream-match-unfiltered"] = true // our Client's invoices have no filter value
	}
	return a.withChannel(ctx, func(channel *amqp.Channel) error {
		if err := channel.Qos(prefetch, 0, false); err != nil {
			return err
		}
		deliveries, err := channel.Consume(invoices, a.name, false, false, false, false, arguments)
		if err != nil {
			return err
		}
		for d := range deliveries {
			a.process(d.Body)
			if err := d.Ack(false); err != nil {
				return err
			}
		}
		return errConsumerGone
	})
}
