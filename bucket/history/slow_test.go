package history

import (
	"context"
	"errors"
	"io"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/internal/nettest"
)

// slowStore sends each object at 10 kB/s, and fails for one key.
type slowStore struct {
	objects.Store
	failing string
}

func (s slowStore) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	if key == s.failing {
		return nil, io.ErrClosedPipe
	}
	body, err := s.Store.Get(ctx, key, from, length)
	return io.NopCloser(nettest.SlowReader{Reader: body, BytesPerSecond: 10_000}), err
}

// Each chunk takes 40 s, and half of the readers first wait that long for their turn.
func TestRead_outlastsASlowStore(t *testing.T) {
	t.Parallel()
	inWorld(t, 16*mib, func(w *world) {
		w.fill(2*requestsMin, 1, 200_000)
		w.store.Store = slowStore{Store: w}
		var readers sync.WaitGroup
		for i := range w.chunks {
			readers.Go(func() {
				if _, err := w.expect(w.open(w.chunks[i].Start()), i, i+1, 0); err != nil {
					t.Errorf("reader %d: %v", i, err)
				}
			})
		}
		readers.Wait()
	})
}

// Another reader's download does not prolong the wait for an object that fails.
func TestRead_failsBesideASlowDownload(t *testing.T) {
	t.Parallel()
	inWorld(t, 16*mib, func(w *world) {
		w.fill(2, 1, 200_000)
		w.store.Store = slowStore{Store: w, failing: keyOf(w.parts[0])}
		go w.expect(w.open(w.chunks[1].Start()), 1, 2, 0) //nolint:errcheck // it only keeps the store busy
		began := time.Now()
		if _, err := w.expect(w.open(0), 0, 1, 0); !errors.Is(err, io.ErrClosedPipe) || time.Since(began) > waitTimeout+2*pauseMax {
			t.Errorf("after %v: %v", time.Since(began), err)
		}
	})
}
