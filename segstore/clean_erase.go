package segstore

import (
	"errors"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/segstore/wal"
)

// eraser removes the other copies of what has left a log, if its topic has a maximum lag. Those are in the node's
// write-ahead log, in the quarantine, and in replaced files that a slow consumer keeps open.
//
// It goes by the log's summaries, and not by the end of a round. So it also erases after a crash, after the lag is set, and
// after a follower has got thinned chunks in place of its own.
type eraser struct {
	purgeQuarantine func() error
	shared          *wal.Log

	// due means that a job is wanted, and unfinished that some file may still have a removed message.
	due, unfinished bool
	erased          removed
	sharedIsErased  func() bool // as far as erased; nil before the first job
}

// removed tells how far messages have been removed from a log.
type removed struct{ clean, horizon, purge chunk.Offset }

func removedOf(c chunk.Cleaned) removed {
	return removed{clean: min(c.Clean(), c.Horizon), horizon: c.Horizon, purge: c.Purge}
}

// check finds out whether an erasure is due. It ends the use of replaced files.
func (e *eraser) check(list *segmentList, config *plan.CleanerConfig, now chunk.Timestamp) {
	e.due = false
	e.unfinished = false
	if !config.Erases() {
		return
	}
	list.forceRemovals(now)
	e.due = removedOf(list.cleaned()) != e.erased
	sharedWaits := e.sharedIsErased != nil && !e.sharedIsErased()
	e.unfinished = e.due || sharedWaits || len(list.removals) > 0
}

func (e *eraser) plan(list *segmentList, fail func(error)) job {
	if !e.due {
		return nil
	}
	e.due = false
	return &erasure{eraser: e, folder: list.folder, removed: removedOf(list.cleaned()), fail: fail}
}

// erasure is the eraser's job.
type erasure struct {
	eraser  *eraser
	folder  *folder
	removed removed
	fail    func(error)

	sharedIsErased func() bool
}

func (e *erasure) Step(int64) (read int64, done bool, err error) {
	e.sharedIsErased, err = e.eraser.shared.EraseSoon()
	// Without the sync, a power loss could bring the replaced files back.
	return 0, true, errors.Join(err, e.eraser.purgeQuarantine(), e.folder.fs.SyncDir(e.folder.dir))
}

func (e *erasure) Install() error {
	e.eraser.erased = e.removed
	e.eraser.sharedIsErased = e.sharedIsErased
	return nil
}

func (e *erasure) Abandon()         {}
func (e *erasure) failed(err error) { e.fail(err) }
