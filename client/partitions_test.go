package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// The partition all-0 is added with a message, which precedes the consumer's start.
func TestConsume_readsAnAddedPartition(t *testing.T) {
	start := wire.FromOffset(5)
	for name, consume := range map[string]func(context.Context, *Client) error{
		"Consume": func(ctx context.Context, c *Client) error {
			return c.ConsumeFrom(ctx, "all", "app", start, func(context.Context, Message) error { return errHandled })
		},
		"ConsumeBatch": func(ctx context.Context, c *Client) error {
			return c.ConsumeBatch(ctx, "all", "app", BatchOptions{Start: start}, failBatch)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			added := time.Now().Add(time.Minute)
			g.answerTo(wire.KeyPartitions, func(s *fakeSession, q wire.Command) bool {
				if time.Now().After(added) {
					return false
				}
				s.send(&wire.PartitionsResponse{Correlation: q.(*wire.Partitions).Correlation, Code: wire.CodeOK, Streams: wire.StringsOf("all-1")})
				return true
			})
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
			defer cancel()
			if err := consume(ctx, g.client()); !errors.Is(err, errHandled) {
				t.Errorf("%s: %v", name, err)
			}
			g.expectJoins(0, 2)
		})
	}
}
