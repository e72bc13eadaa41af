package segstore

import (
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// checkpointing decides when the log writes a checkpoint. A checkpoint describes the tail,
// so it waits in memory until that tail is durable.
type checkpointing struct {
	at      int64 // the position that the newest checkpoint covers
	waiting []byte
	lsn     chunk.LSN // the waiting checkpoint is written once this is durable
}

// due writes the waiting checkpoint once its chunks are durable. It takes a new one after
// CheckpointBytes.
func (k *checkpointing) due(l *Log) {
	if k.waiting != nil && l.Durable().LSN >= k.lsn {
		k.write(l)
	}
	if k.waiting == nil && l.summary.Size-k.at >= l.config.CheckpointBytes {
		k.take(l)
	}
}

// last writes a checkpoint of a fully synced log, so that the next opening scans nothing.
func (k *checkpointing) last(l *Log) {
	if l.writer.active != nil && l.summary.Size > k.at {
		k.take(l)
	}
	if k.waiting != nil {
		k.write(l)
	}
}

// take encodes the current state. It does nothing between the parts of a snapshot.
func (k *checkpointing) take(l *Log) {
	x := l.writer.active.sparse.Load()
	state, ok := l.tracking.AppendCheckpoint(nil)
	if !ok || x == nil || l.summary.Size == 0 {
		return
	}
	k.waiting = segfile.EncodeCheckpoint(l.inc, &segfile.Checkpoint{
		Summary: l.summary, Last: l.writer.last, LastAt: l.writer.lastAt, LastCRC: l.writer.lastCRC, Tracking: state,
	}, x)
	k.at, k.lsn = l.summary.Size, l.summary.LastLSN
}

func (k *checkpointing) write(l *Log) {
	_ = writeCache(l.store.fs, path.Join(l.dir, segfile.CheckpointName), k.waiting)
	k.waiting = nil
}

// reset drops the waiting checkpoint when a new segment begins.
func (k *checkpointing) reset() { *k = checkpointing{} }

// loadCheckpoint returns the checkpoint if it belongs to this segment, ends at or below
// limit, and matches the chunk at its end.
func (r *recovery) loadCheckpoint(f vfs.File, name manifest.Name, limit int64) (*segfile.Checkpoint, *tracking.State) {
	l := r.l
	b, err := vfs.ReadFile(l.store.fs, path.Join(l.dir, segfile.CheckpointName))
	if err != nil {
		return nil, nil
	}
	c, err := segfile.DecodeCheckpoint(l.inc, b)
	if err != nil || c.Summary.Name() != name || c.Summary.Size > limit || c.LastAt < 0 || c.LastAt >= c.Summary.Size {
		return nil, nil
	}
	w := segfile.NewWalker(f, l.inc, c.LastAt, c.Summary.Size, true)
	h, _, _, _, err := w.Next()
	if err != nil || h.HeadCRC != c.LastCRC || h.LSN != c.Summary.LastLSN || w.Position != c.Summary.Size || h.Timestamp != c.Last {
		return nil, nil
	}
	state, err := tracking.DecodeCheckpoint(l.config.Caps, c.Tracking)
	if err != nil || state.Last() != h.Tail() {
		return nil, nil
	}
	return c, state
}
