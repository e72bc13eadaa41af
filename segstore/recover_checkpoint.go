package segstore

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// checkpointing decides when the log writes a checkpoint, the file that saves recovery from
// scanning the active segment from its start. A checkpoint describes the tail, so it waits
// in memory until that tail is durable.
type checkpointing struct {
	at      int64 // the position that the newest checkpoint covers
	waiting []byte
	lsn     chunk.LSN // the waiting checkpoint is written once this is durable
}

// checkpointIfDue writes the waiting checkpoint once its chunks are durable. It takes a new one after
// CheckpointBytes.
func (w *writer) checkpointIfDue() {
	k := &w.checkpoint
	if k.waiting != nil && w.progress.Durable().LSN >= k.lsn {
		w.writeCheckpoint()
	}
	if k.waiting == nil && w.progress.summary.Size-k.at >= w.config.CheckpointBytes {
		w.takeCheckpoint()
	}
}

// lastCheckpoint writes a checkpoint of a fully synced log, so that the next opening scans nothing.
func (w *writer) lastCheckpoint() {
	k := &w.checkpoint
	if w.segments.active != nil && w.progress.summary.Size > k.at {
		w.takeCheckpoint()
	}
	if k.waiting != nil {
		w.writeCheckpoint()
	}
}

// takeCheckpoint encodes the current state. It does nothing while only some chunks of a
// tracking snapshot are written.
func (w *writer) takeCheckpoint() {
	k := &w.checkpoint
	x := w.segments.active.sparse.Load()
	state, ok := w.tracking.AppendCheckpoint(nil)
	if !ok || x == nil || w.progress.summary.Size == 0 {
		return
	}
	k.waiting = segfile.EncodeCheckpoint(w.folder.inc, &segfile.Checkpoint{
		Summary: w.progress.summary, Last: w.last, LastAt: w.lastAt, LastCRC: w.lastCRC, Tracking: state,
	}, x)
	k.at = w.progress.summary.Size
	k.lsn = w.progress.summary.LastLSN
}

func (w *writer) writeCheckpoint() {
	k := &w.checkpoint
	_ = writeCache(w.folder.fs, w.folder.file(segfile.CheckpointName), k.waiting)
	k.waiting = nil
}

// loadCheckpoint returns the checkpoint if it belongs to this segment, ends at or below
// limit, and matches the chunk at its end.
func (r *recovery) loadCheckpoint(f vfs.File, name manifest.Name, limit int64) (*segfile.Checkpoint, *tracking.State) {
	b, err := vfs.ReadFile(r.folder.fs, r.folder.file(segfile.CheckpointName))
	if err != nil {
		return nil, nil
	}
	c, err := segfile.DecodeCheckpoint(r.folder.inc, b)
	if err != nil || c.Summary.Name() != name || c.Summary.Size > limit || c.LastAt < 0 || c.LastAt >= c.Summary.Size {
		return nil, nil
	}
	w := segfile.NewWalker(f, r.folder.inc, c.LastAt, c.Summary.Size, true)
	h, _, _, _, err := w.Next()
	if err != nil || h.HeadCRC != c.LastCRC || h.LSN != c.Summary.LastLSN || w.Position != c.Summary.Size || h.Timestamp != c.Last {
		return nil, nil
	}
	state, err := tracking.DecodeCheckpoint(r.config.Caps, c.Tracking)
	if err != nil || state.Last() != h.Tail() {
		return nil, nil
	}
	return c, state
}
