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

func TestPublish_leavesARemovedPartition(t *testing.T) {
	for _, pause := range []time.Duration{time.Second, time.Hour} {
		synctest.Test(t, func(t *testing.T) {
			g := newGroup(t)
			c := g.client()
			var routed []string
			publish := func() {
				r, err := c.routesOf(t.Context(), "all")
				if err != nil {
					t.Fatal(err)
				}
				routed = r.Partitions
			}
			publish()
			g.answerTo(wire.KeyPartitions, func(s *fakeSession, q wire.Command) bool {
				s.send(&wire.PartitionsResponse{Correlation: q.(*wire.Partitions).Correlation, Code: wire.CodeOK, Streams: wire.StringsOf("all-0")})
				return true
			})
			for removed := time.Now(); time.Since(removed) <= discoverEvery; publish() {
				time.Sleep(pause)
			}
			if len(routed) != 1 {
				t.Errorf("with a message every %v, it still publishes to %v", pause, routed)
			}
		})
	}
}
