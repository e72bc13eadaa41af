package whole

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/millrace/millrace/client"
)

// runRecipe is the relay in the Go guide of release 0.6, with the names and results of relaySite.
func runRecipe(ctx context.Context, c *client.Client, prefix string) error {
	out := recipePublishers{cfg: c.Config(), prefix: prefix}
	defer out.close()
	options := client.BatchOptions{Size: 100, Retry: true, Resume: out.resume}
	return c.ConsumeBatch(ctx, "in", "app", options, func(ctx context.Context, batch []client.Message) error {
		publisher := out.of(batch[0].Stream)
		for _, m := range batch {
			time.Sleep(5 * time.Millisecond)
			input, _ := strconv.Atoi(m.ID)
			result := resultOf(input)
			if result == nil {
				continue
			}
			result.PublishingID = m.Offset + 1
			if _, err := publisher.Send(ctx, "out", *result); err != nil {
				return err
			}
		}
		return publisher.Flush(ctx)
	})
}

// recipePublishers has a Client for each partition, because each partition has its own offsets.
type recipePublishers struct {
	cfg     client.Config
	prefix  string
	clients sync.Map
}

func (p *recipePublishers) of(partition string) *client.Client {
	c, _ := p.clients.Load(partition)
	return c.(*client.Client)
}

// resume opens the partition's publisher. Its last id is the offset of the next order.
func (p *recipePublishers) resume(ctx context.Context, partition string) (client.Checkpoint, error) {
	name := p.prefix + partition // the same in every worker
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
	next, err := c.LastPublishingID(ctx, "out")
	return client.Checkpoint{Next: next}, errors.Join(err, checkInput(ctx, p.cfg, partition, c))
}

func (p *recipePublishers) close() {
	for _, c := range p.clients.Range {
		c.(*client.Client).Close()
	}
}

// checkInput refuses a partition that was created again, because its results would count as duplicates.
// A new stream has a new timeline, so the publisher records the first one as its id in "app-inputs".
func checkInput(ctx context.Context, cfg client.Config, partition string, publisher *client.Client) error {
	conn, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	defer conn.Close()
	recorded, recordedErr := publisher.LastPublishingID(ctx, "app-inputs")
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
		return publisher.Publish(ctx, "app-inputs", client.Message{PublishingID: timeline})
	}
	return nil
}
