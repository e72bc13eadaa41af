package metaraft

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"
)

const (
	snapshotCheckEvery = 5 * time.Second
	// closeThreshold is the number of entries since the last snapshot above which a snapshot
	// at the stop pays off.
	closeThreshold = 256
)

// WatchSnapshots replaces lost snapshots until ctx ends or the metadata fails.
func (r *Raft) WatchSnapshots(ctx context.Context) {
	for r.Pause(ctx, snapshotCheckEvery, nil) == nil {
		if err := r.With(ctx, r.repairSnapshot); err != nil && ctx.Err() == nil {
			r.config.Log.Error("a snapshot of the metadata is lost, and can't be made anew; it is tried again", "error", err)
		}
	}
}

// verifySnapshot reads the newest snapshot and repairs it, before raft has to start from it.
func (r *Raft) verifySnapshot() error {
	if list, err := r.store.Snapshots.List(); err == nil && len(list) > 0 {
		if _, source, err := r.store.Snapshots.Open(list[0].ID); err == nil { // compares the checksum
			_ = source.Close()
		}
	}
	return r.repairSnapshot(r.Instance())
}

// repairSnapshot writes a new snapshot from memory if the one that the log depends on is lost
// or damaged. A lagging follower and the next start both need it.
func (r *Raft) repairSnapshot(i *raft.Raft) error {
	if lacks, err := r.store.LacksSnapshot(); err != nil || !lacks {
		return err
	}
	if err := i.Snapshot().Error(); err != nil {
		return err
	}
	r.config.Log.Error("a snapshot of the metadata was lost or damaged on the disk; it was made anew from memory")
	return nil
}

// finalSnapshot takes a snapshot if the next start would otherwise replay many entries.
func (r *Raft) finalSnapshot() {
	if err := r.verifySnapshot(); err != nil {
		r.config.Log.Error("a snapshot of the metadata is lost, and the next start will need it", "error", err)
	}
	if r.Instance().AppliedIndex()-r.newestSnapshot().Index <= closeThreshold {
		return
	}
	if err := r.Instance().Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		r.config.Log.Warn("no snapshot of the catalog at the stop; the next start applies the log instead", "error", err)
	}
}
