package segstore

import (
	"cmp"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// SetLogStart is RaiseLogStart for a test that needs the log to start with exactly the segment at lsn. Where
// RaiseLogStart would take an earlier one, it fails with ErrNoSnapshot.
func (r *Retention) SetLogStart(lsn chunk.LSN) error {
	in := r.input()
	for i := range in.Segments {
		if in.Segments[i].FirstLSN == lsn && retention.MayStart(&in, i) {
			return r.RaiseLogStart(lsn)
		}
	}
	return cmp.Or(r.progress.Err(), ErrNoSnapshot)
}

// Skip moves the Reader past the sealed segment in which Next has reported damage.
func (r *Reader) Skip() {
	if s := r.segment; s != nil {
		if sum := s.summary.Load(); sum != nil {
			r.lsn = sum.LastLSN + 1
			r.offset = sum.NextOffset
			r.forgetPlace()
		}
	}
}
