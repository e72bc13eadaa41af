package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/integration/history"
	"github.com/millrace/millrace/integration/tables"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// bucketKeep is the bucket.keep_deleted of BucketArgs.
	bucketKeep = 10 * time.Second
	// restoredWithin is how far back the compact topic is restored. The sweep leaves such a state alone for longer than a restore takes.
	restoredWithin = bucketKeep / 4
)

// watchSavedTable restores recent moments of the compact topic from the bucket, as long as the run lasts.
func (w *Workload) watchSavedTable() {
	s := &session{Workload: w, id: w.ids.Add(1), client: "restore from the bucket"}
	for w.sleep(2 * time.Second) {
		began := time.Now()
		got, contents, err := w.restoreTable(chunk.Timestamp(began.Add(-rand.N(restoredWithin)).UnixMilli()))
		switch {
		case time.Since(began) > bucketKeep/2, errors.Is(err, restoring.ErrStore):
		case err != nil:
			s.recordTable(history.Table{}, fmt.Errorf("T1: %w", err))
		case contents != nil:
			next := uint64(contents.Next)
			s.recordTable(history.Table{Next: next, Messages: len(got)}, w.table.Written().Check(got, 0, next))
		}
	}
}

// restoreTable returns no contents if the bucket has no restore point up to that time.
func (w *Workload) restoreTable(until chunk.Timestamp) (got []tables.Message, _ *archive.Contents, _ error) {
	ctx := context.Background()
	sources, err := restoring.Find(ctx, objects.Config{URL: "file://" + w.bucket}, 0)
	if err != nil || len(sources) == 0 {
		return nil, nil, err
	}
	state, err := sources[0].Outline(ctx, restoring.Query{Bounds: restoring.Bounds{Until: until, Before: restoring.NoEnd}})
	if err != nil {
		return nil, nil, err
	}
	at := slices.IndexFunc(state.Streams, func(s restoring.Stream) bool { return s.Name == TableStream })
	if at < 0 {
		return nil, nil, nil
	}
	plan, err := state.Plan(ctx, state.Streams[at])
	if err != nil || plan == nil || plan.Basis != restoring.EarlierRestorePoint {
		return nil, nil, err
	}
	contents, err := plan.Scan(ctx, func(c *archive.Chunk) (err error) {
		got, err = tables.AppendChunk(got, &c.Content)
		return err
	})
	return got, contents, err
}
