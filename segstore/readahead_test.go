package segstore

import (
	"io/fs"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

// readCounter counts the reads of all its files.
type readCounter struct {
	vfs.FS
	calls, bytes atomic.Int64
}

func (c *readCounter) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	f, err := c.FS.OpenFile(name, flag, perm)
	if err != nil {
		return nil, err
	}
	return readCountedFile{f, c}, nil
}

type readCountedFile struct {
	vfs.File
	counter *readCounter
}

func (f readCountedFile) ReadAt(b []byte, at int64) (int, error) {
	f.counter.calls.Add(1)
	f.counter.bytes.Add(int64(len(b)))
	return f.File.ReadAt(b, at)
}

// Large chunks are not read twice, and the small chunks after them share reads again.
func TestReader_readAheadFollowsTheChunkSize(t *testing.T) {
	const large, small = 20, 1000
	counter := &readCounter{FS: vfstest.NewMem()}
	f := newFixture(t, counter, "data")
	f.barrier()
	f.publish(large, 100_000)
	f.publish(small, 100)
	f.sync()
	f.dropCache()
	counter.calls.Store(0)
	counter.bytes.Store(0)
	f.wantAll(0, 2*(large+small))
	if read, size := counter.bytes.Load(), f.log.progress.summary.Size; read > size+size/10 {
		t.Errorf("read %d bytes of a log of %d", read, size)
	}
	if calls := counter.calls.Load(); calls > 2*large+10 {
		t.Errorf("%d reads for %d large and %d small chunks", calls, large, small)
	}
}

// Nobody calls a Reader that has caught up, so it can't free its buffer later.
func TestReader_keepsNoBufferAfterTheLastChunk(t *testing.T) {
	f := memFixture(t)
	f.publish(1, 100_000)
	f.sync()
	f.dropCache()
	r := f.consumer()
	defer r.Close()
	v, ok, err := r.Next(f.log.Commit())
	if !ok {
		t.Fatalf("no chunk: %v", err)
	}
	defer v.Release()
	if r.block != nil {
		t.Errorf("the Reader keeps %d bytes", len(r.block.Data))
	}
	must(t, v.Header.VerifyData(v.Data))
}
