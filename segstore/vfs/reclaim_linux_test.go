package vfs

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"math"
	"os"
	"path"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/sys/unix"
)

type fixture struct {
	*Reclaimer
	t            *testing.T
	content      []byte
	reserveBytes uint64
}

func newFixture(t *testing.T) *fixture {
	dir := t.TempDir()
	if !supported(dir) || stepBytes > 32<<20 {
		t.Skip("needs ext4 or XFS, and small pages")
	}
	f := &fixture{t: t, content: bytes.Repeat([]byte{7}, int(2*stepBytes+5000))}
	f.Reclaimer = NewReclaimer(dir, 2, func(uint64) uint64 { return f.reserveBytes })
	t.Cleanup(f.Flush)
	return f
}

func (f *fixture) must(err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fixture) write(name string) string {
	name = path.Join(f.dir, name)
	f.must(os.MkdirAll(path.Dir(name), 0o700))
	f.must(os.WriteFile(name, f.content, 0o600))
	return name
}

// steps takes up to ten steps, and returns the sizes that the waiting file went through.
func (f *fixture) steps() (sizes []int64) {
	for len(f.queue) > 0 && len(sizes) < 10 {
		o := <-f.queue
		f.queue <- o
		info, err := o.file.Stat()
		f.must(err)
		if info.Size() < int64(len(f.content)) && !o.durable {
			f.t.Error("the file shrank before its removal was durable")
		}
		sizes = append(sizes, info.Size())
		f.step()
	}
	return slices.Compact(sizes)
}

func (f *fixture) wantFreedInSteps() {
	f.t.Helper()
	if got, want := f.steps(), []int64{int64(len(f.content)), 2 * stepBytes, stepBytes}; !slices.Equal(got, want) {
		f.t.Errorf("sizes %v, want %v", got, want)
	}
	f.wantWaiting(0)
}

func (f *fixture) wantWaiting(files int) {
	f.t.Helper()
	if len(f.slots) != files {
		f.t.Errorf("%d files are kept open, want %d", len(f.slots), files)
	}
}

func (f *fixture) wantIntact(got []byte, err error) {
	f.t.Helper()
	if err != nil || !bytes.Equal(got, f.content) {
		f.t.Errorf("the content has changed: %d bytes, %v", len(got), err)
	}
}

// The names go first, so a process that is killed between two steps leaves nothing behind.
func TestRemove_dropsTheNameAndThenShrinks(t *testing.T) {
	f := newFixture(t)
	name := f.write("stream/a")
	f.must(RemoveAll(f, path.Dir(name)))
	if left, err := f.List(f.dir); err != nil || len(left) > 0 {
		t.Errorf("left %v, %v", left, err)
	}
	if err := f.Remove(name); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("the second removal: %v", err)
	}
	f.wantFreedInSteps()
}

func TestRemove_addsNothingToAnOldBacklog(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		f.must(f.Remove(f.write("a")))
		time.Sleep(backlogAgeMax + time.Second) // on synctest's clock
		f.must(f.Remove(f.write("b")))
		f.wantWaiting(1)
		f.wantFreedInSteps()
		f.must(f.Remove(f.write("c")))
		f.must(f.Remove(f.write("d")))
		f.wantWaiting(2)
	})
}

func TestRemove_waitsForReaders(t *testing.T) {
	f := newFixture(t)
	reader, err := os.Open(f.write("a"))
	f.must(err)
	f.must(f.Remove(reader.Name()))
	f.steps()
	f.wantIntact(io.ReadAll(reader))
	f.must(reader.Close())
	f.wantFreedInSteps()
}

func TestRemove_sparesLinkedFiles(t *testing.T) {
	f := newFixture(t)
	name := f.write("a")
	for _, link := range []func(string, string) error{os.Link, os.Symlink} {
		f.must(link(name, name+".link"))
		f.must(f.Remove(name + ".link"))
		f.steps()
		f.wantWaiting(0)
		f.wantIntact(os.ReadFile(name))
	}
}

func TestRemove_sparesBytesInFlight(t *testing.T) {
	f := newFixture(t)
	file, err := os.Open(f.write("a"))
	f.must(err)
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM, 0)
	f.must(err)
	receiver := os.NewFile(uintptr(pair[1]), "receiver")
	defer receiver.Close()
	const length = 32 << 10
	position := stepBytes - length/2
	_, err = unix.Sendfile(pair[0], int(file.Fd()), &position, length)
	f.must(errors.Join(err, unix.Close(pair[0]), file.Close(), f.Remove(file.Name())))
	f.wantFreedInSteps()
	if got, err := io.ReadAll(receiver); err != nil || !bytes.Equal(got, f.content[:length]) {
		t.Errorf("received %d bytes with %d zeros: %v", len(got), bytes.Count(got, []byte{0}), err)
	}
}

func TestRemove_holdsNothingOnAShortDisk(t *testing.T) {
	f := newFixture(t)
	f.must(f.Remove(f.write("a")))
	f.reserveBytes = math.MaxUint64
	f.must(f.Remove(f.write("b")))
	f.wantWaiting(1)
	_, err := f.FreeSpace(f.dir)
	f.must(err)
	f.wantWaiting(0)
}

func TestRun_boundsOpenFilesAndTheWaitForReaders(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		go f.Run(t.Context())
		reader, err := os.Open(f.write("a"))
		f.must(err)
		defer reader.Close()
		f.must(errors.Join(f.Remove(reader.Name()), f.Remove(f.write("b")), f.Remove(f.write("c"))))
		f.wantWaiting(2)
		time.Sleep(time.Second)
		f.wantWaiting(1)
		time.Sleep(readersTimeout)
		f.wantWaiting(0)
		f.wantIntact(io.ReadAll(reader))
	})
}
