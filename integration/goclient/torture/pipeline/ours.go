package pipeline

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/wire"
)

// These programs use our Client. It reconnects by itself, so any error ends them.

func ourPublisher(ctx context.Context, a *app) error {
	c, err := client.Open(ctx, client.Config{Addr: a.Stream}, client.Options{Reference: a.name})
	if err != nil {
		return err
	}
	defer c.Close()
	return a.publishOrders(ctx, func(n int, body []byte) error {
		return c.Publish(ctx, orders, client.Message{RoutingKey: strconv.Itoa(n), Body: body})
	})
}

func ourWorker(ctx context.Context, a *app) error {
	c, err := client.Connect(ctx, "rabbitmq-stream://"+a.Stream)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Consume(ctx, orders, billing, func(ctx context.Context, m client.Message) error {
		return c.Publish(ctx, invoices, client.Message{Body: invoiceFor(m.Body, m.Stream)})
	})
}

func ourSink(ctx context.Context, a *app) error {
	c, err := client.Connect(ctx, "rabbitmq-stream://"+a.Stream)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.ConsumeFrom(ctx, invoices, a.name, wire.OffsetSpec{Type: wire.OffsetNext}, func(_ context.Context, m client.Message) error {
		a.process(m.Body)
		return nil
	})
}
