package segstore

import (
	"errors"
	"sync"
	"sync/atomic"
	"testing"
)

// Cuts above the commit change no answer about the committed part, and look like no damage.
func TestLookups_duringCuts(t *testing.T) {
	f := memFixture(t)
	f.barrier()
	f.publish(50, 20)
	f.sync()
	l, commit, next := f.log, f.log.Commit(), f.log.Next()
	var stop atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer stop.Store(true)
	for range 2 {
		readers.Go(func() {
			for !stop.Load() && !t.Failed() {
				if o, err := l.OffsetAfter(commit); o != next || err != nil {
					t.Errorf("the offset after the commit is %d, want %d: %v", o, next, err)
				}
				if r, err := l.Attach(Spec{Kind: Last}, commit); err != nil || r.Offset() != next-2 {
					t.Errorf("the last chunk is missed: %+v, %v", r, err)
				}
				if _, until, _, err := l.TimestampAt(next - 1); until != next || err != nil {
					t.Errorf("the last chunk ends at %d, want %d: %v", until, next, err)
				}
			}
		})
	}
	for range 500 {
		f.publish(1, 20)
		_, err := l.Truncate(commit)
		f.must(err)
	}
}

func TestOffsetAfter_closed(t *testing.T) {
	f := memFixture(t)
	f.publish(3, 20)
	f.must(f.log.Close())
	if o, err := f.log.OffsetAfter(2); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed log answers %d, %v", o, err)
	}
}
