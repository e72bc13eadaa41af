package segstore

import "testing"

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
