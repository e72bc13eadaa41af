package saving_test

import (
	"context"

	"github.com/millrace/millrace/bucket/history"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Package history imports saving, so the tests inside saving get it from here.
func init() {
	saving.NewHistory = func(ctx context.Context, c *saving.Config, s *saving.Service, known func(chunk.Incarnation) *catalog.Stream) func(chunk.Incarnation, chunk.Epoch) saving.History {
		service := history.New(ctx, history.Config{
			Store: c.Store, MemoryBytes: 1 << 20, Stream: known, CatchUp: c.Metadata.Current, Claimed: s.Claimed, Warn: c.Logger.Warn,
			Bucket: func() *catalog.Bucket { return c.Metadata.View().Bucket() },
		})
		return func(i chunk.Incarnation, promised chunk.Epoch) saving.History { return service.Of(i, promised) }
	}
}
