package backups

import (
	"context"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/restoring"
)

// A running cluster sweeps earlier states from its folder, perhaps the one that a restore reads.

// holdSweep pauses the sweep of the target cluster until ctx ends. It reports whether that has worked.
func (r *restore) holdSweep(ctx context.Context) bool {
	if r.dryRun {
		return false
	}
	var hold bucket.Hold
	own := *r.session
	renew := func() error { return own.retry(ctx, "POST", bucket.Path+"/hold", nil, &hold) }
	if err := renew(); err != nil {
		r.note("the cluster goes on deleting expired objects during this restore: %v", err)
		return false
	}
	go func() {
		for tick := time.Tick(time.Duration(hold.RenewMS) * time.Millisecond); ; {
			select {
			case <-tick:
				_ = renew() // the pause outlasts several failures
			case <-ctx.Done():
				return
			}
		}
	}()
	return true
}

// noteExpiry says until when the folder keeps an earlier state.
func (r *restore) noteExpiry(state *restoring.State) {
	if r.until == archive.Forever {
		return
	}
	end := "bucket.keep_deleted after " + restoring.TimeText(r.until)
	if at, known := state.KeptUntil(); known {
		end = restoring.TimeText(at)
	}
	r.note("if the folder's cluster still runs, this state is only sure to last until %s; a higher bucket.keep_deleted there keeps it longer", end)
}
