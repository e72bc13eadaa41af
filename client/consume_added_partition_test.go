package client

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/wire"
)

// The partition all-0 has a message that precedes the consumer's start.
func TestConsumeBatch_readsAPartitionAddedBetweenRuns(t *testing.T) {
	noCheckpoint := func(context.Context, string) (Checkpoint, error) { return Checkpoint{}, nil }
	for name, row := range map[string]struct {
		storedAfter map[string]time.Duration
		reads       bool
	}{
		"a new group":                      {},
		"an earlier run":                   {storedAfter: map[string]time.Duration{"all-1": 0}, reads: true},
		"another member is still starting": {storedAfter: map[string]time.Duration{"all-1": 0, "all-0": time.Second}},
	} {
		for _, options := range []BatchOptions{{Start: Next()}, {Start: Since(time.Now())}, {Start: Next(), Resume: noCheckpoint}} {
			synctest.Test(t, func(t *testing.T) {
				g := newNode(t, "a")
				began := time.Now()
				g.answerTo(wire.KeyQueryOffset, func(s *fakeSession, c wire.Command) bool {
					q := c.(*wire.QueryOffset)
					if after, ok := row.storedAfter[q.Stream]; !ok || time.Since(began) < after {
						return false
					}
					s.send(&wire.QueryOffsetResponse{Correlation: q.Correlation, Code: wire.CodeOK})
					return true
				})
				g.answerTo(wire.KeyResolveOffsetSpec, func(s *fakeSession, c wire.Command) bool {
					q := c.(*wire.ResolveOffsetSpec)
					if q.Offset == First() {
						return false
					}
					s.send(&wire.ResolveOffsetSpecResponse{Correlation: q.Correlation, Code: wire.CodeOK, Offset: 1})
					return true
				})
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := g.client().ConsumeBatch(ctx, "all", "app", options, failBatch); errors.Is(err, errHandled) != row.reads {
					t.Errorf("%s, from %v: %v", name, options.Start, err)
				}
			})
		}
	}
}
