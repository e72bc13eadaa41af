package whole

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/millrace/millrace/client"
)

// group is a consumer group on Millrace's client.
type group struct {
	progress
	size  int
	turns sync.Map // has each running turn as a key
}

// turn is the time for which a member has a partition.
type turn struct {
	member    *instance
	partition string
}

func (g *group) consume(in *instance) error {
	c := in.open("")
	if c == nil {
		return nil
	}
	defer c.Close()
	if !g.flow.super {
		return c.Consume(in.signaled, g.flow.name, g.name, func(_ context.Context, m client.Message) error { return g.handle(in, m) })
	}
	options := client.BatchOptions{Size: 1 + in.random.IntN(burstMax), Rebalanced: func(partition string, assigned bool) {
		if assigned {
			in.events.add("handovers", 1)
			g.turns.Store(turn{in, partition}, true)
		} else {
			g.turns.Delete(turn{in, partition})
		}
	}}
	return c.ConsumeBatch(in.signaled, g.flow.name, g.name, options, func(_ context.Context, batch []client.Message) error {
		for _, m := range batch {
			if err := g.handle(in, m); err != nil {
				return err
			}
		}
		return nil
	})
}

// imbalance returns "" if each partition has one active member, and no member has more than its share.
func (g *group) imbalance(logs []storedLog) string {
	if !g.flow.super {
		return ""
	}
	active := map[string]int{}
	shares := map[*instance]int{}
	for key := range g.turns.Range {
		if t := key.(turn); t.member.life.Err() == nil {
			active[t.partition]++
			shares[t.member]++
		}
	}
	for _, log := range logs {
		if active[log.stream] != 1 {
			return fmt.Sprintf("%s has %d active members on %s", g.name, active[log.stream], log.stream)
		}
	}
	most := slices.Max(slices.Collect(maps.Values(shares)))
	return unless((most-1)*g.size < len(logs), fmt.Sprintf("one of the %d members of %s has %d of %d partitions", g.size, g.name, most, len(logs)))
}
