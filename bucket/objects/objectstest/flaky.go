package objectstest

import (
	"context"
	"errors"
	"io"
	"iter"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"sync"
	"testing/iotest"

	"github.com/millrace/millrace/bucket/objects"
)

// ErrFlaky is the error of the requests that Flaky fails.
var ErrFlaky = errors.New("the store answers 503")

// fault is what happens to one request.
type fault int

const (
	none    fault = iota
	refused       // it has no effect
	broken        // it takes effect, but its answer breaks off
)

// faults returns a seeded source of faults that is safe for concurrent use.
func faults(percent int, seed uint64) func() fault {
	var mu sync.Mutex
	random := rand.New(rand.NewPCG(seed, 0))
	return func() fault {
		mu.Lock()
		defer mu.Unlock()
		if random.IntN(100) >= percent {
			return none
		}
		return refused + fault(random.IntN(2))
	}
}

// FailPercent returns an Interceptor that fails a share of the requests. Half of those get a 503.
// The others take effect, and their answer breaks off.
func FailPercent(percent int, seed uint64) Interceptor {
	next := faults(percent, seed)
	return func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch next() {
		case none:
			store.ServeHTTP(w, r)
		case refused:
			Down(w, r, store)
		case broken:
			answer := httptest.NewRecorder()
			store.ServeHTTP(answer, r)
			if half := answer.Body.Len() / 2; half > 0 {
				maps.Copy(w.Header(), answer.Header())
				w.WriteHeader(answer.Code)
				_, _ = w.Write(answer.Body.Next(half))
				_ = http.NewResponseController(w).Flush()
			}
			panic(http.ErrAbortHandler)
		}
	}
}

// Flaky wraps a store, and fails a share of its requests as FailPercent does.
func Flaky(s objects.Store, percent int, seed uint64) objects.Store {
	return flaky{s, faults(percent, seed)}
}

type flaky struct {
	store objects.Store
	next  func() fault
}

func (f flaky) change(effect func() error) error {
	switch f.next() {
	case none:
		return effect()
	case broken:
		_ = effect()
	case refused:
	}
	return ErrFlaky
}

func (f flaky) Put(ctx context.Context, key string, data []byte) error {
	return f.change(func() error { return f.store.Put(ctx, key, data) })
}

func (f flaky) Delete(ctx context.Context, key string) error {
	return f.change(func() error { return f.store.Delete(ctx, key) })
}

func (f flaky) Copy(ctx context.Context, from, to string) error {
	return f.change(func() error { return f.store.Copy(ctx, from, to) })
}

// A broken answer ends after so many bytes or keys.
const (
	brokenBytes = 100
	brokenKeys  = 2
)

func (f flaky) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	fault := f.next()
	if fault == refused {
		return nil, ErrFlaky
	}
	body, err := f.store.Get(ctx, key, from, length)
	if err != nil || fault == none {
		return body, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(body, brokenBytes), iotest.ErrReader(ErrFlaky)), body}, nil
}

func (f flaky) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[objects.Object, error] {
	return func(yield func(objects.Object, error) bool) {
		fault := f.next()
		listed := 0
		for o, err := range f.store.List(ctx, prefix, after, limit) {
			if cut := fault == broken && listed == brokenKeys; cut || fault == refused {
				break
			}
			if !yield(o, err) || err != nil {
				return
			}
			listed++
		}
		if fault != none {
			yield(objects.Object{}, ErrFlaky)
		}
	}
}
