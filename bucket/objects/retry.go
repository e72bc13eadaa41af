package objects

import (
	"context"
	"errors"
	"io"
	"io/fs"
	"iter"
	"math/rand/v2"
	"time"

	"github.com/millrace/millrace/internal/wait"
)

const (
	// attemptsMax bounds the attempts of a request that makes no progress. If the store fails 5 % of
	// them, one request in 64 million fails.
	attemptsMax = 6
	// pauseMin is the mean pause after the first attempt. It doubles with each further one.
	pauseMin = 20 * time.Millisecond
	// writeWindow bounds how long after the call a write may be repeated. The caller has checked its
	// right to write only before the call.
	writeWindow = 5 * time.Second
	// readWindow is the same for a read. It allows one more attempt after a timeout.
	readWindow = silenceMax + writeWindow
)

// permanent marks an error that another attempt would only repeat.
type permanent struct{ error }

func (p permanent) Unwrap() error { return p.error }

func isRetriable(err error) bool {
	return !errors.Is(err, ErrNotFound) && !errors.Is(err, ErrArchived) && !errors.Is(err, fs.ErrPermission) && !errors.As(err, new(permanent))
}

// backoff counts the failures of one request since its last progress.
type backoff struct {
	deadline time.Time
	failures int
}

func newBackoff(window time.Duration) *backoff { return &backoff{deadline: time.Now().Add(window)} }

// again reports whether to repeat a request that has ended with err, and pauses if so.
func (b *backoff) again(ctx context.Context, err error) bool {
	if err == nil || ctx.Err() != nil || !isRetriable(err) {
		return false
	}
	pause := pauseMin << b.failures
	b.failures++
	return b.failures < attemptsMax && wait.Sleep(ctx, pause/2+rand.N(pause)) && time.Now().Before(b.deadline)
}

func (b *backoff) do(ctx context.Context, request func() error) error {
	for {
		if err := request(); !b.again(ctx, err) {
			return err
		}
	}
}

// Retrying wraps a store, and repeats the requests that fail for a transient reason. A list continues after
// its last key, and a download after its last byte. An outage still fails a request, within about a second.
func Retrying(s Store) Store { return retrying{s} }

type retrying struct{ store Store }

func (r retrying) Put(ctx context.Context, key string, data []byte) error {
	return newBackoff(writeWindow).do(ctx, func() error { return r.store.Put(ctx, key, data) })
}

func (r retrying) Delete(ctx context.Context, key string) error {
	return newBackoff(writeWindow).do(ctx, func() error { return r.store.Delete(ctx, key) })
}

func (r retrying) Copy(ctx context.Context, from, to string) error {
	return newBackoff(writeWindow).do(ctx, func() error { return r.store.Copy(ctx, from, to) })
}

func (r retrying) List(ctx context.Context, prefix, after string, limit int) iter.Seq2[Object, error] {
	return func(yield func(Object, error) bool) {
		last := after
		listed := 0
		b := newBackoff(readWindow)
		err := b.do(ctx, func() error {
			for o, err := range r.store.List(ctx, prefix, last, max(limit-listed, 0)) {
				if err != nil {
					return err
				}
				last = o.Key
				listed++
				if !yield(o, nil) || listed == limit {
					break
				}
				*b = *newBackoff(readWindow)
			}
			return nil
		})
		if err != nil {
			yield(Object{}, err)
		}
	}
}

func (r retrying) Get(ctx context.Context, key string, from, length int64) (io.ReadCloser, error) {
	d := &download{ctx: ctx, store: r.store, key: key, at: from, left: length}
	if err := newBackoff(readWindow).do(ctx, d.open); err != nil {
		return nil, err
	}
	return d, nil
}

// download is the body of a Get. It requests the rest again when the connection breaks.
type download struct {
	ctx      context.Context
	store    Store
	key      string
	at, left int64         // left may be ToEnd
	body     io.ReadCloser // nil after a failure
}

func (d *download) open() error {
	body, err := d.store.Get(d.ctx, d.key, d.at, d.left)
	if err == nil {
		d.body = body
	}
	return err
}

func (d *download) Read(p []byte) (int, error) {
	for b := newBackoff(readWindow); d.left != 0; {
		n, err := d.read(p)
		switch {
		case d.body != nil && errors.Is(err, io.EOF): // a broken connection may wrap io.EOF too, but leaves no body
			return n, err
		case n > 0:
			return n, nil
		case !b.again(d.ctx, err):
			return 0, err
		}
	}
	return 0, io.EOF
}

func (d *download) read(p []byte) (int, error) {
	if d.body == nil {
		if err := d.open(); err != nil {
			return 0, err
		}
	}
	n, err := d.body.Read(p)
	d.at += int64(n)
	if d.left != ToEnd {
		d.left = max(d.left-int64(n), 0)
	}
	if err != nil && err != io.EOF {
		_ = d.Close() // err says more
		d.body = nil
	}
	return n, err
}

func (d *download) Close() error {
	if d.body == nil {
		return nil
	}
	return d.body.Close()
}
