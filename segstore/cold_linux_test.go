package segstore

import (
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/vfs"
)

// The segment, the shared log and the journal leave the page cache again and again. The kernel counts
// what the appends and their syncs read from the disk.
func TestAppend_readsNothingFromTheDisk(t *testing.T) {
	t.Parallel()
	const appends, evictEach, pagesMax = 1000, 10, 16 // the file system may read its lists of free blocks
	synctest.Test(t, func(t *testing.T) {
		runtime.LockOSThread() // with an inline Syncer, this thread does all the work
		defer runtime.UnlockOSThread()
		f := &fixture{t: t, fs: vfs.OS{}, dir: t.TempDir(), epoch: 1, now: testTime, wrote: map[chunk.Offset][]byte{}}
		f.openInline()
		defer f.store.Close()
		f.must(f.store.Journal().Raise(journal.Format3))
		f.must(f.store.Create(testName, testIncarnation))
		f.openLog()
		f.barrier()
		f.sync()

		evictFolder(t, f.dir)
		if diskReads(func() { _, _ = os.ReadFile(f.log.folder.file(segmentOf(1))) }) == 0 {
			t.Skip("this file system keeps its pages, or the kernel counts no reads")
		}
		var read int64
		for range appends / evictEach {
			evictFolder(t, f.dir)
			time.Sleep(vfs.WrittenFor)
			read += diskReads(func() {
				for range evictEach {
					f.publish(1, 50)
					f.sync()
				}
				f.log.NoteProgress()
			})
		}
		t.Logf("FIGURE %d small appends to evicted files read %d bytes from the disk", appends, read)
		if read > pagesMax*vfs.PageBytes {
			t.Errorf("the appends have read more than %d pages", pagesMax)
		}
		if records := f.store.Stats().Shared.Records; records < appends {
			t.Errorf("the shared log has taken only %d records", records)
		}
		evictFolder(t, f.dir)
		f.log.cache.clear()
		f.wantAll(0, 2*appends)
	})
}

// evictFolder takes all files of a folder out of the page cache.
func evictFolder(t *testing.T, dir string) {
	must(t, filepath.WalkDir(dir, func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return err
		}
		file, err := os.Open(name)
		must(t, err)
		defer file.Close()
		// A sync would take longer, because it also waits for the file system's journal.
		must(t, unix.SyncFileRange(int(file.Fd()), 0, 0, unix.SYNC_FILE_RANGE_WRITE_AND_WAIT))
		return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
	}))
}

// diskReads returns the bytes that the calling thread reads from the disk during work.
func diskReads(work func()) int64 {
	soFar := func() (bytes int64) {
		text, _ := os.ReadFile("/proc/thread-self/io") // a kernel without it counts no reads
		_, rest, _ := strings.Cut(string(text), "read_bytes:")
		_, _ = fmt.Sscan(rest, &bytes)
		return bytes
	}
	before := soFar()
	work()
	return soFar() - before
}

// On a real disk, a replay with Wake leaves all reading to other goroutines.
func TestReader_withWakeReadsNothingFromTheDisk(t *testing.T) {
	t.Parallel()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	f := coldFixture(t, vfs.OS{}, t.TempDir(), 1<<30)
	evictFolder(t, f.dir)
	if read := diskReads(func() { f.replay() }); read > 16*vfs.PageBytes { // the test's own code may be read
		t.Errorf("the Reader's thread has read %d bytes", read)
	}
}
