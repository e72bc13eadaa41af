package sim

import (
	"fmt"
	"math"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
)

// In some seeds a copier leaves gaps in the offsets. Each node then raises its format at a time of its
// own, so a follower may get a chunk of version 2 first.
const extendedEvery = 3

// noMessage stands in the ghost for an offset in an offset gap.
const noMessage = math.MaxUint64

func (w *World) drawExtended() {
	o := &w.opts
	o.extended = true
	if !o.faultless && w.chance(500) {
		o.manifestEvery = w.between(200*millisecond, 2*second)
	}
	if w.chance(500) {
		w.drawTracking()
	}
}

// loseManifestOne takes the MANIFEST of a stream from a node. Recovery must then find from the
// segments where they start.
func (fl *faults) loseManifestOne() {
	w := fl.w
	n := w.anyNode()
	s := w.anyStream()
	_, log, _ := n.replica(s)
	if log == nil || len(w.nodes) < 3 || !fl.mayDamage(n) {
		return
	}
	if log.Tail().LSN < log.LogStart().LSN {
		return // MANIFEST is all that an empty log has, so its loss is that of the replica
	}
	if log.Stats().GapOffsets > 0 {
		w.reach(markGapWithoutManifest)
	}
	w.log("manifest", "%s s%d", n.id, s.index)
	for _, d := range n.store.List() {
		if d.Incarnation == s.inc {
			n.crash()
			folder := fmt.Sprintf("d/streams/%s-%s", d.Hash, d.Incarnation)
			_ = n.mem.Remove(folder + "/" + segfile.ManifestName)
			_ = n.mem.SyncDir(folder)
		}
	}
}

// copier appends chunks after gaps, as an import does. The stream counts as being restored only for that
// moment, so the gaps meet publishers, stored offsets, retention and all faults.
type copier struct {
	w      *World
	stream *stream
}

func (c *copier) String() string { return "copier" }
func (c *copier) settled() bool  { return true }

func (c *copier) moves(from, to *stream) {
	if c.stream == from {
		c.stream = to
	}
}

func (c *copier) act() {
	w := c.w
	n, r, _ := w.load.leading(c.stream)
	if n == nil || w.calm {
		return
	}
	// Each message has a publisher of its own, because nothing orders those of a copier.
	uid := uint64(len(w.load.uids))
	w.load.uids = append(w.load.uids, published{stream: c.stream.index, client: -1 - int(uid), id: 1, length: w.rng.IntN(w.opts.bodyMax)})
	log, _ := r.Inspect()
	gap := chunk.Offset(1 + w.rng.IntN(3))
	content := chunk.Content{
		BaseOffset: log.Next() + gap, Hole: gap, Timestamp: log.LastTimestamp(), Entries: 1, Records: 1,
		Data: chunk.AppendSimple(nil, w.load.bodyOf(nil, uid)),
	}
	restoring := c.stream.settings.Settings
	restoring.Restoring = true
	r.SetSettings(restoring)
	r.BeginRestore(&replication.RestoreBatch{Chunks: []chunk.Content{content}}, func(error) {}) // the ghost sees what is committed
	r.SetSettings(c.stream.settings.Settings)
}
