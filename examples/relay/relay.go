package main

import (
	"context"
	"errors"
	"fmt"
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
	name := "invoicing-" + partition // the same in every worker
	if err := checkInput(ctx, p.cfg, partition, name); err != nil {
		return nil, err
	}
	c, err := client.Open(ctx, p.cfg, client.Options{
		Reference: name,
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

// checkInput refuses a partition that was created again, because its results would count as duplicates.
func checkInput(ctx context.Context, cfg client.Config, partition, name string) error {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer conn.Close()
	relayed, queryErr := conn.QuerySequence(ctx, name, "invoices")
	stats, err := conn.Stats(ctx, partition)
	if last, ok := stats["committed_offset"]; ok && int64(relayed) > max(last+1, stats["gap_end"]) {
		err = fmt.Errorf("%s has fewer messages than %s has relayed; choose new publisher names", partition, name)
	}
	return errors.Join(queryErr, err)
}
