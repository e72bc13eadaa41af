package segstore

import (
	"errors"
	"io/fs"
	"testing"
	"testing/synctest"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// coldFixture has three segments with chunks of all sizes, and none of them in memory.
func coldFixture(t *testing.T, fsys vfs.FS, dir string, replayBytes int64) *fixture {
	f := &fixture{t: t, fs: fsys, dir: dir, epoch: 1, now: testTime, wrote: map[chunk.Offset][]byte{}}
	var err error
	f.store, err = NewStore(Options{FS: fsys, Dir: dir, ReplayBytes: replayBytes})
	f.must(err)
	t.Cleanup(func() { _ = f.store.Close() })
	f.must(f.store.Create(testName, testIncarnation))
	f.openLog()
	f.barrier()
	for range 3 {
		f.roll(true)
		f.publish(200, 500)
		f.publish(20, 50_000)
		f.append(f.user(1, 1_400_000))
	}
	f.sync()
	f.log.cache.clear()
	return f
}

// A Reader with Wake never waits for the disk, and gives out no section that a sender would wait for.
// The disk stalls during each call, so a read of it would be a deadlock.
func TestReader_withWakeNeverWaitsForTheDisk(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		const replayBytes = 2 << 20
		disk := vfstest.NewCold(vfstest.NewMem())
		f := coldFixture(t, disk, "data", replayBytes)
		disk.Empty()
		r, woken := f.log.AttachLSN(5), make(chan struct{}, 1) // inside a segment, so it needs the index
		r.includesControl = false
		r.verifyAll = false
		r.Wake = func() { woken <- struct{}{} }
		defer r.Close()
		var next chunk.Offset
		var sections int
		var cachedMax int64
		for next < f.log.Next() {
			resume := disk.Stall()
			v, ok, err := r.Next(f.log.Commit())
			if errors.Is(err, ErrNotReady) {
				resume()
				<-woken
				cachedMax = max(cachedMax, disk.CachedBytes())
				continue
			}
			if !ok || next > 0 && v.Header.BaseOffset != next {
				t.Fatalf("at offset %d: got offset %d, %v", next, v.Header.BaseOffset, err)
			}
			f.check(&v)
			resume()
			if v.Data == nil {
				sections++
			}
			next = v.Header.Next()
			v.Release()
		}
		if sections == 0 {
			t.Error("no chunk was given out as a section")
		}
		// Beside its share, the cache keeps the next window and each segment's last one.
		if cachedMax > replayBytes+4*windowBytes {
			t.Errorf("the replay has filled %d bytes of the page cache", cachedMax)
		}
	})
}

// forgetful is a file system whose page cache never has anything.
type forgetful struct{ vfs.FS }

type forgetfulFile struct{ vfs.File }

func (forgetfulFile) Cached(_, _ int64) bool { return false }

func (f forgetful) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := f.FS.OpenFile(name, flag, perm)
	return forgetfulFile{file}, err
}

func TestReader_withWakeGetsOnWithoutAPageCache(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		f := coldFixture(t, forgetful{vfstest.NewMem()}, "data", 1)
		if loads := f.replay(); loads < 10 {
			t.Errorf("only %d loads", loads)
		}
	})
}

// replay reads the whole log with Wake, and counts the loads.
func (f *fixture) replay() (loads int) {
	r, err := f.log.Attach(Spec{Kind: First}, f.log.Commit())
	f.must(err)
	defer r.Close()
	woken := make(chan struct{}, 1)
	r.Wake = func() { woken <- struct{}{} }
	for records := 0; records < int(f.log.Next()); {
		v, ok, err := r.Next(f.log.Commit())
		switch {
		case ok:
			records += len(f.check(&v))
			v.Release()
		case errors.Is(err, ErrNotReady) && loads < 1000:
			<-woken
			loads++
		default:
			f.t.Fatalf("after %d records and %d loads: %v", records, loads, err)
		}
	}
	return loads
}
