package main

import (
	"context"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
)

// relay writes one invoice for each order, until ctx ends.
func relay(ctx context.Context, c *client.Client, cfg client.Config, invoice func(order []byte) []byte) error {
	out := publishers{cfg: cfg}
	defer out.close()
	options := client.BatchOptions{Size: 100, Retry: true}
	return c.ConsumeBatch(ctx, "orders", "invoicing", options, func(ctx context.Context, batch []client.Message) error {
		publisher, err := out.of(ctx, batch[0].Stream)
		if err != nil {
			return err
		}
		for _, m := range batch {
			result := client.Message{Body: invoice(m.Body), PublishingID: m.Offset + 1}
			if _, err := publisher.Send(ctx, "invoices", result); err != nil {
				return err
			}
		}
		return publisher.Flush(ctx)
	})
}

// publishers has a Client for each partition, because each partition has its own offsets.
type publishers struct {
	cfg     client.Config
	clients sync.Map
}

func (p *publishers) of(ctx context.Context, partition string) (*client.Client, error) {
	if c, ok := p.clients.Load(partition); ok {
		return c.(*client.Client), nil
	}
	c, err := client.Open(ctx, p.cfg, client.Options{
		Reference: "invoicing-" + partition, // the same in every worker
		StableIDs: true,
		Patience:  3 * time.Second, // after that, Retry logs the outage and repeats the batch
	})
	if err == nil {
		p.clients.Store(partition, c)
	}
	return c, err
}

func (p *publishers) close() {
	for _, c := range p.clients.Range {
		c.(*client.Client).Close()
	}
}
