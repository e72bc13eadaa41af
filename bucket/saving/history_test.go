package saving_test

import (
	"context"
	"errors"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/history"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/segstore/chunk"
)

func restore(ctx context.Context, folder objects.Store, i chunk.Incarnation, until chunk.Timestamp) (*saving.Restored, error) {
	query := restoring.Query{Stream: i, Bounds: restoring.Bounds{Until: until, Before: restoring.NoEnd}}
	state, err := restoring.NewSource(folder, "", "", 0).State(ctx, query)
	if errors.Is(err, restoring.ErrNoStream) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	plan, err := state.Plan(ctx, state.Streams[0])
	if err != nil || plan == nil || plan.Basis != restoring.EarlierRestorePoint {
		return nil, err
	}
	var got saving.Restored
	contents, err := plan.Scan(ctx, func(c *archive.Chunk) (err error) {
		got.Messages, err = tables.AppendChunk(got.Messages, &c.Content)
		return err
	})
	if err != nil {
		return nil, err
	}
	got.First = contents.First
	got.Next = contents.Next
	got.Whole = plan.Lost == nil && plan.Doubt() == "" && until <= plan.Complete
	got.Saved = plan.Complete
	return &got, nil
}

// Packages history and restoring import saving, so the tests inside saving get them from here.
func init() {
	saving.Restore = restore
	saving.NewHistory = func(ctx context.Context, c *saving.Config, s *saving.Service, known func(chunk.Incarnation) *catalog.Stream) func(chunk.Incarnation, chunk.Epoch) saving.History {
		service := history.New(ctx, history.Config{
			Store: c.Store, MemoryBytes: 1 << 20, Stream: known, CatchUp: c.Metadata.Current, HoldsLease: s.HoldsLease, Warn: c.Logger.Warn,
			Bucket: func() *catalog.Bucket { return c.Metadata.View().Bucket() },
		})
		return func(i chunk.Incarnation, promised chunk.Epoch) saving.History { return service.Of(i, promised) }
	}
}
