package pipeline

import (
	"context"
	"strconv"

	"github.com/millrace/millrace/client"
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

// sendingWorker leaves the wait for confirms to Consume.
func sendingWorker(ctx context.Context, a *app) error {
	c, err := client.Connect(ctx, "rabbitmq-stream://"+a.Stream)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Consume(ctx, orders, billing, func(ctx context.Context, m client.Message) error {
		_, err := c.Send(ctx, invoices, client.Message{Body: invoiceFor(m.Body, m.Stream)})
		return err
	})
}

// flushingWorker shares one Client among the handlers of all partitions.
func flushingWorker(ctx context.Context, a *app) error {
	c, err := client.Connect(ctx, "rabbitmq-stream://"+a.Stream)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.ConsumeBatch(ctx, orders, billing, client.BatchOptions{Retry: true}, func(ctx context.Context, batch []client.Message) error {
		for _, m := range batch {
			if _, err := c.Send(ctx, invoices, client.Message{Body: invoiceFor(m.Body, m.Stream)}); err != nil {
				return err
			}
		}
		return c.Flush(ctx)
	})
}

func ourSink(ctx context.Context, a *app) error {
	c, err := client.Connect(ctx, "rabbitmq-stream://"+a.Stream)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.ConsumeFrom(ctx, invoices, a.name, client.Next(), func(_ context.Context, m client.Message) error {
		a.process(m.Body)
		return nil
	})
}
