package bucket

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

// sharingWatch checks that this node sees the same folder as the others. A folder that is local to one node works
// while that node leads, but it then has the only copy of the tiered messages.
type sharingWatch struct{ failure atomic.Pointer[error] }

// run reports the second failure in a row, because a network file system may show a new lease late.
func (w *sharingWatch) run(ctx context.Context, every time.Duration, findLease func(context.Context) error) {
	for failedBefore := false; wait.Sleep(ctx, every); {
		err := findLease(ctx)
		if err == nil || failedBefore {
			w.failure.Store(&err)
		}
		failedBefore = err != nil
	}
}

func (w *sharingWatch) err() error {
	if err := w.failure.Load(); err != nil {
		return *err
	}
	return nil
}
