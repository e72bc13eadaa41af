package segstore

import (
	"errors"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
)

// eraser removes the other copies of what has left a log, if its topic has a maximum lag. Those are in the node's
// write-ahead log, in the quarantine, and in replaced files that a slow consumer keeps open.
//
// It goes by the log's summaries, and not by the end of a round. So it also erases after a crash, after the lag is set, and
// after a follower has got thinned chunks in place of its own.
type eraser struct {
	// eraseCopies begins to erase the write-ahead log, and purges the stream's quarantine.
	eraseCopies func() error

	due    bool
	erased removed
}

// removed tells how far messages have been removed from a log.
type removed struct{ clean, horizon, purge chunk.Offset }

func removedOf(c chunk.Cleaned) removed {
	return removed{clean: min(c.Clean(), c.Horizon), horizon: c.Horizon, purge: c.Purge}
}

// check finds out whether an erasure is due. It ends the use of the files that were already replaced at the last check.
func (e *eraser) check(list *segmentList, config *plan.Cleaning) {
	e.due = config.Erases() && removedOf(list.cleaned()) != e.erased
	if config.Erases() {
		list.forceRemovals()
	}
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
}

func (e *erasure) Step(int64) (read int64, done bool, _ error) {
	// Without the sync, a power loss could bring the replaced files back.
	return 0, true, errors.Join(e.eraser.eraseCopies(), e.folder.fs.SyncDir(e.folder.dir))
}

func (e *erasure) Install() error {
	e.eraser.erased = e.removed
	return nil
}

func (e *erasure) Abandon()         {}
func (e *erasure) failed(err error) { e.fail(err) }
