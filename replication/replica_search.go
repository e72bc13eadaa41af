package replication

import (
	"context"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/recordtime"
)

// FindTime searches the stream by its records' own timestamps. It may read the disk and the bucket.
//
// Errors: ErrUnavailable unless the replica knows that the query's offsets are committed, and those of Log.FindTime.
func (r *Replica) FindTime(ctx context.Context, q segstore.TimeQuery) (_ recordtime.Record, found bool, _ error) {
	commit, next := r.committed.get()
	log := r.log.Load()
	if log == nil || next < q.Until {
		return recordtime.Record{}, false, ErrUnavailable
	}
	return log.FindTime(ctx, q, commit)
}
