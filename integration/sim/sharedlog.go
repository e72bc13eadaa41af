package sim

import "github.com/millrace/millrace/segstore/journal"

// sharedLogBytes lets the shared log fill many times in a run, at a size that depends on the seed.
func (w *World) sharedLogBytes() int64 { return 8 << 10 << (w.seed % 7) }

// sharesLog reports whether this seed's nodes start their shared log, by raising their format. In the other
// seeds each stream syncs its own files, as when that log has failed.
func (w *World) sharesLog() bool { return w.seed%4 != 1 }

// checkpoint does what a node's own goroutines do: it raises the format, takes steps of the shared
// log's checkpoint, and has the journal's notes synced.
func (n *node) checkpoint(life int) {
	w := n.w
	if w.sharesLog() && (!w.opts.extended || w.chance(500)) {
		format := journal.Format3
		if w.opts.capsNames() {
			format = journal.Format10 // for the times of use
		}
		_ = n.store.Journal().Raise(format) // the next round tries again
	}
	more, _ := n.store.CheckpointStep()
	n.store.Journal().Sync(nil)
	if stats := n.store.Stats().Shared; stats.Checkpoints > 1 {
		w.reach(markSharedLogReused)
	} else if stats.Records > 0 && stats.Refusals > 0 {
		w.reach(markSharedLogFull)
	}
	pause := w.opts.pace * w.between(50*millisecond, 500*millisecond)
	if more {
		pause = w.between(millisecond, 20*millisecond)
	}
	w.after(pause, func() {
		if n.lives(life) && !n.dead {
			n.checkpoint(life)
		}
		if n.lives(life) && n.dead {
			n.die()
		}
	})
}

// loseSharedLog removes a file of a stopped node's shared log.
func (n *node) loseSharedLog() {
	n.w.reach(markSharedLogLost)
	_ = n.mem.Remove([]string{"d/journal/WAL.0", "d/journal/WAL.1"}[n.w.rng.IntN(2)])
	_ = n.mem.SyncDir("d/journal")
}
