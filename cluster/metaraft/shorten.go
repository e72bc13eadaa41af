package metaraft

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// Raft takes snapshots and shortens its log by the count of entries, and keeps up to 8,192. But an entry with the
// assignment of a Kafka group may have megabytes. So this file does the same by bytes.
const (
	// markBytes is the unit in which the log is weighed.
	markBytes = 1 << 20
	// trailingMarks is how far a follower may lag without needing a snapshot.
	trailingMarks = 8
	// shortenMarks is the least that a snapshot frees.
	shortenMarks = 16
)

// logMarks has the index at which each further markBytes of the log were applied. It is safe for concurrent use.
type logMarks struct {
	heavy Signal // the log may be due to be shortened

	mu      sync.Mutex // guards the two below
	indexes []uint64
	rest    int // the bytes since the last mark
}

func (m *logMarks) add(index uint64, bytes int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for m.rest += bytes; m.rest >= markBytes; m.rest -= markBytes {
		m.indexes = append(m.indexes, index)
		if len(m.indexes) >= trailingMarks+shortenMarks {
			m.heavy.Notify()
		}
	}
}

// cut returns the first index to keep of a log that begins at first, or 0 unless that frees so many marks.
func (m *logMarks) cut(first uint64, marks int) uint64 {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.indexes = slices.DeleteFunc(m.indexes, func(index uint64) bool { return index < first })
	if len(m.indexes) < trailingMarks+marks {
		return 0
	}
	return m.indexes[len(m.indexes)-trailingMarks]
}

// ShortenLog keeps the log's bytes bounded until ctx ends.
func (r *Raft) ShortenLog(ctx context.Context) {
	for r.marks.heavy.Wait(ctx) {
		if err := r.With(ctx, r.shorten); err != nil && ctx.Err() == nil {
			r.config.Log.Warn("the metadata's log can't be shortened; it is tried again when it has grown", "error", err)
		}
	}
}

// shorten waits until it frees as much as the snapshot takes, so that snapshots at most double the writes.
func (r *Raft) shorten(i *raft.Raft) error {
	first, err := r.store.Logs.FirstIndex()
	if err != nil {
		return err
	}
	keep := r.marks.cut(first, max(shortenMarks, int(r.newestSnapshot().Size/markBytes)))
	if keep == 0 {
		return nil
	}
	if err := i.Snapshot().Error(); err != nil && !errors.Is(err, raft.ErrNothingNewToSnapshot) {
		return err
	}
	return r.store.Logs.DeleteRange(first, min(keep-1, r.newestSnapshot().Index))
}

// newestSnapshot returns the zero value if no sound snapshot can be listed.
func (r *Raft) newestSnapshot() raft.SnapshotMeta {
	if list, err := r.store.Snapshots.List(); err == nil && len(list) > 0 {
		return *list[0]
	}
	return raft.SnapshotMeta{}
}
