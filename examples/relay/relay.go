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
func relay(ctx context.Context, c *client.Client, invoice func(order []byte) ([]byte, error)) error {
	out := publishers{cfg: c.Config()}
	defer out.close()
	options := client.BatchOptions{Size: 100, Retry: true, Resume: out.resume}
	return c.ConsumeBatch(ctx, "orders", "invoicing", options, func(ctx context.Context, batch []client.Message) error {
		publisher := out.of(batch[0].Stream)
		for _, m := range batch {
			body, err := invoice(m.Body)
			if err != nil {
				return err
			}
			_, err = publisher.Send(ctx, "invoices", client.Message{Body: body, PublishingID: m.Offset + 1})
			if errors.Is(err, client.ErrTooLarge) {
				err = c.DeadLetter(ctx, "invoicing-dead", m, err)
			}
			if err != nil {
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

func (p *publishers) of(partition string) *client.Client {
	c, _ := p.clients.Load(partition)
	return c.(*client.Client)
}

// resume opens the partition's publisher. Its last id is the offset of the next order.
func (p *publishers) resume(ctx context.Context, partition string) (client.Checkpoint, error) {
	name := "invoicing-" + partition // the same in every worker
	c, err := client.Open(ctx, p.cfg, client.Options{
		Reference: name,
		StableIDs: true,
		Patience:  3 * time.Second, // after that, Retry logs the outage and repeats the batch
	})
	if err != nil {
		return client.Checkpoint{}, err
	}
	if old, ok := p.clients.Swap(partition, c); ok {
		old.(*client.Client).Close()
	}
	next, err := c.LastPublishingID(ctx, "invoices")
	return client.Checkpoint{Next: next}, errors.Join(err, checkInput(ctx, p.cfg, partition, c))
}

func (p *publishers) close() {
	for _, c := range p.clients.Range {
		c.(*client.Client).Close()
	}
}

// checkInput refuses a partition that was created again, because its results would count as duplicates.
// A new stream has a new timeline, so the publisher records the first one as its id in "invoicing-inputs".
func checkInput(ctx context.Context, cfg client.Config, partition string, publisher *client.Client) error {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer conn.Close()
	recorded, recordedErr := publisher.LastPublishingID(ctx, "invoicing-inputs")
	stats, err := conn.Stats(ctx, partition)
	if err := errors.Join(recordedErr, err); err != nil {
		return err
	}
	timeline := uint64(stats["timeline"])
	recreated := recorded != 0 && recorded != timeline && stats["forked"] == 0 // a restore forks, and keeps the offsets
	if recreated {
		return fmt.Errorf("%s reuses offsets that were relayed; choose new publisher names", partition)
	}
	if recorded == 0 && timeline != 0 {
		return publisher.Publish(ctx, "invoicing-inputs", client.Message{PublishingID: timeline})
	}
	return nil
}
