package segstore

import (
	"testing"

	"github.com/millrace/millrace/segstore/vfs/vfstest"
)

func TestExpireCache_keepsOnlyRecentChunks(t *testing.T) {
	f := memFixture(t)
	f.store.ExpireCache()
	r := f.consumer()
	defer r.Close()
	for _, chunks := range []int{50, 3, 0, 1} {
		f.publish(chunks, 100)
		f.sync()
		bytes := f.store.ExpireCache()
		if got := f.store.Stats().Cache.Chunks; got != chunks || (bytes == 0) != (chunks == 0) {
			t.Errorf("%d chunks of %d bytes are cached, want %d", got, bytes, chunks)
		}
		if got := f.read(r); len(got) != 2*chunks {
			t.Errorf("the reader at the tail got %d records of %d chunks", len(got), chunks)
		}
	}
	f.wantAll(0, 108)
}

func TestAttach_findsTheLastChunkInTheCache(t *testing.T) {
	counter := &readCounter{FS: vfstest.NewMem()}
	f := newFixture(t, counter, "data")
	f.barrier()
	f.publish(3, 100)
	f.elect()
	f.sync()
	f.publish(1, 100) // above the commit
	counter.calls.Store(0)
	r, err := f.log.Attach(Spec{Kind: Last}, f.log.Commit())
	must(t, err)
	if reads := counter.calls.Load(); reads != 0 || r.Offset() != 4 {
		t.Errorf("attached at offset %d after %d reads of the disk", r.Offset(), reads)
	}
	f.dropCache()
	if got := f.read(r); len(got) != 4 || got[0] != 4 {
		t.Errorf("read %v after the chunk left the cache", got)
	}
}
