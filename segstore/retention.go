package segstore

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// Retention moves the start of a log as package retention decides. Only the goroutine that
// appends to the log may call its methods. The start moves only if a committed and durable
// snapshot of the stored offsets and sequences follows it, so that none of them is lost (rule
// E3 in replication/PROTOCOL.md).
type Retention struct {
	folder   *folder
	progress *progress
	segments *segmentList
	replan   *planTrigger
}

// Apply drops the segments that a policy and the snapshots allow, and reports whether the
// log start moved. It also retries failed removals.
func (r *Retention) Apply(policy retention.Policy, now chunk.Timestamp) (moved bool, err error) {
	if err := r.progress.Err(); err != nil {
		return false, err
	}
	r.RetryRemovals()
	in := r.input()
	in.Policy = policy
	in.Now = now
	n := retention.Retain(&in)
	if n == 0 {
		return false, nil
	}
	return true, r.moveStart(n)
}

// Due returns the offset at which Apply would start the log, or 0 if it would drop nothing.
func (r *Retention) Due(policy retention.Policy, now chunk.Timestamp) chunk.Offset {
	in := r.input()
	in.Policy = policy
	in.Now = now
	return retention.Due(&in)
}

// Units reports what a policy would do with each retention unit now, oldest first. A unit is
// a run of segments that are deleted together.
func (r *Retention) Units(policy retention.Policy, now chunk.Timestamp) []retention.Unit {
	in := r.input()
	in.Policy = policy
	in.Now = now
	return retention.Units(&in)
}

// RaiseLogStart follows a leader whose log starts at lsn. Compaction merges different
// segments on each replica, so it takes the highest segment start at or below lsn that has
// the required snapshot (E3). Readers in the dropped part move to the new start.
func (r *Retention) RaiseLogStart(lsn chunk.LSN) error {
	if err := r.progress.Err(); err != nil {
		return err
	}
	in := r.input()
	for i := len(in.Segments) - 1; i > 0; i-- {
		if in.Segments[i].FirstLSN <= lsn && retention.MayStart(&in, i) {
			return r.moveStart(i)
		}
	}
	return nil
}

func (r *Retention) input() retention.RetainInput {
	return retention.RetainInput{Segments: r.segments.summaries(), Commit: r.progress.Commit(), Durable: r.progress.Durable().LSN}
}

// moveStart drops the segments before the one with the index to.
func (r *Retention) moveStart(to int) error {
	if err := r.segments.moveStart(to); err != nil {
		return err
	}
	// Stored offsets take a larger share of the log now, so compaction may be due.
	r.replan.now()
	return nil
}

// RetryRemovals removes files that the log has dropped. If that fails, it is tried again at
// the next retention or compaction, and at the next start.
func (r *Retention) RetryRemovals() { r.segments.retryRemovals() }
