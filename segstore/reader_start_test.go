package segstore

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
	"github.com/millrace/millrace/tracking"
)

// Truncations above the commit change no answer about the committed part, and look like no damage.
func TestLookups_duringTruncations(t *testing.T) {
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

// A subscriber that gets no chunk sleeps until new messages are committed, which may never happen.
// So a truncation must not look like the end of the log to a reader below the commit.
func TestReader_reachesTheCommitDuringTruncations(t *testing.T) {
	f := memFixture(t)
	f.publish(50, 20)
	f.sync()
	l, commit := f.log, f.log.Commit()
	var stop atomic.Bool
	var reader sync.WaitGroup
	defer reader.Wait()
	defer stop.Store(true)
	reader.Go(func() {
		for !stop.Load() {
			for r := l.AttachLSN(1); r.LSN() <= commit; runtime.Gosched() {
				v, ok, err := r.Next(commit)
				if !ok {
					t.Errorf("the reader stops at chunk %d of %d: %v", r.LSN(), commit, err)
					return
				}
				v.Release()
			}
		}
	})
	f.fs.(*vfstest.Mem).Observe(func(vfstest.Op, string) { runtime.Gosched() })
	for range 100 {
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

// A deposed leader has accepted readers in or after its uncommitted tail. Its successor has put
// other offsets at those LSNs. Each reader still starts with the message that it asked for.
func TestAttach_inATailThatIsReplaced(t *testing.T) {
	const later = testTime + 10_000
	starts := map[Spec]chunk.Offset{
		{Kind: Next}:                              6,
		{Kind: AtOffset, Offset: 6}:               6,
		{Kind: AtOffset, Offset: 9}:               9,
		{Kind: AtOffset, Offset: 14}:              14,
		{Kind: AtOffset, Offset: 1000}:            14,
		{Kind: AtTimestamp, Timestamp: later}:     6,
		{Kind: AtTimestamp, Timestamp: 2 * later}: 6,
	}
	for spec, want := range starts {
		for _, records := range []int{1, 5} {
			for _, cold := range []bool{false, true} {
				f := memFixture(t)
				f.publish(3, 50) // offsets 0 to 5
				f.sync()
				for range 2 {
					f.append(f.control(chunk.Delta, 0, tracking.EncodeBarrier(nil, nil)))
				}
				f.now = later
				f.publish(4, 70) // offsets 6 to 13
				r, err := f.log.Attach(spec, f.log.Commit())
				must(t, err)
				_, err = f.log.Truncate(f.log.Commit())
				must(t, err)
				f.elect()
				var got []chunk.Offset
				for range 12 {
					f.append(f.user(records, 33))
					f.sync()
					if cold {
						f.dropCache()
					}
					got = append(got, f.read(r)...)
				}
				if at := slices.Index(got, want); at < 0 || at >= records || len(got)-at != int(f.log.Next()-want) {
					t.Errorf("%s, chunks of %d, cold %v: got %v, want all from the chunk with %d", spec, records, cold, ends(got), want)
				}
			}
		}
	}
}

// "Next" does not go back to messages that were there before and have survived the truncation.
func TestAttach_nextAfterAPartialTruncation(t *testing.T) {
	f := memFixture(t)
	f.sync()
	f.publish(5, 50)
	r, err := f.log.Attach(Spec{Kind: Next}, f.log.Commit())
	must(t, err)
	_, err = f.log.Truncate(3) // offsets 0 to 3 stay
	must(t, err)
	f.elect()
	f.publish(1, 50)
	f.sync()
	if got := f.read(r); !slices.Equal(got, []chunk.Offset{4, 5}) {
		t.Errorf("got %v, want 4 and 5", got)
	}
}

// After a disk failure, a replica opens its log again without the unsynced tail. A reader of the
// old log must fail at once, because the commit may never reach its LSN.
func TestAttach_aboveTheCommitOfALogThatCloses(t *testing.T) {
	f := memFixture(t)
	f.sync()
	commit := f.log.Commit()
	f.publish(5, 50)
	r, err := f.log.Attach(Spec{Kind: Next}, commit)
	must(t, err)
	must(t, f.log.Close())
	if _, _, err := r.Next(commit + 1); !errors.Is(err, ErrClosed) {
		t.Errorf("got %v, want %v", err, ErrClosed)
	}
}
