package segstore

import (
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/tracking"
)

// checkpointing decides when the log writes its checkpoint. The state is that
// of the tail, which is not durable yet, so the bytes wait until it is.
type checkpointing struct {
	at      int64 // position up to which the newest one, or a waiting one, reaches
	waiting []byte
	lsn     chunk.LSN // durable from here on the waiting one may be written
}

// due writes the checkpoint that waits if it may, and takes one if enough was
// written since the last.
func (k *checkpointing) due(l *Log) {
	if k.waiting != nil && l.Durable().LSN >= k.lsn {
		k.write(l)
	}
	if k.waiting == nil && l.summary.Size-k.at >= l.config.CheckpointBytes {
		k.take(l)
	}
}

// last writes a checkpoint of the log's end, all of which is durable, so that
// the next opening reads nothing.
func (k *checkpointing) last(l *Log) {
	if l.writer.active != nil && l.summary.Size > k.at {
		k.take(l)
	}
	if k.waiting != nil {
		k.write(l)
	}
}

// take encodes the present state. Between the parts of a snapshot there is none.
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

// reset forgets what waits: another segment is active, or the log was cut.
func (k *checkpointing) reset() { *k = checkpointing{} }

// loadCheckpoint returns the checkpoint if it is one of this segment, ends at or
// below limit, and the chunk that it ends with is really there.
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
