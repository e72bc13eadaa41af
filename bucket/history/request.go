package history

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const (
	// waitTimeout is how long a reader waits for a block while its attempts fail, or while the node receives
	// nothing from the store. Any download counts, because the reader may be queued behind it.
	waitTimeout = 20 * time.Second
	// attemptsMin attempts must fail before the node reports a store error that may be temporary.
	attemptsMin = 3
	// The pause between two attempts doubles from pauseMin to pauseMax.
	pauseMin = 50 * time.Millisecond
	pauseMax = time.Second
	// catchUpTimeout bounds the wait for the metadata.
	catchUpTimeout = 5 * time.Second
)

var (
	errNoStore = errors.New("this node has no bucket.url")
	errUnknown = errors.New("this node does not know yet what the bucket holds of the stream")
)

// request gets the block of chunks that one cursor missed in the cache, in a goroutine of its own.
type request struct {
	stream *Stream
	want   wantedChunk
	below  chunk.Offset // the log's start
	bytes  int64
	hint   *part
	tried  chunk.Offset // by the last attempt; a search by time moves it beyond want.from

	// Guarded by the cache's lock.
	wake  func() // nil if the cursor wants something else by now
	ended time.Time
	// part is the bucket's file that had the block, and no chunk before floor is wanted. part and err
	// are both nil if retention has deleted the offset meanwhile.
	part  *part
	floor chunk.Offset
	err   error
}

// ask starts a request. The caller holds the cache's lock.
func (h *Stream) ask(w wantedChunk, q *segstore.Demand, hint *part, bytes int64) *request {
	r := &request{stream: h, want: w, below: q.Below, bytes: bytes, hint: hint, wake: q.Wake}
	c := h.service.cache
	c.waiting++
	go func() {
		b, err := r.persist()
		c.mu.Lock()
		c.waiting--
		r.ended = time.Now()
		if b != nil {
			r.part = b.part
			r.floor = b.from
		}
		if err != nil {
			r.err = fmt.Errorf("%w: %w", segstore.ErrHistory, err)
		}
		wake := r.wake
		c.mu.Unlock()
		if wake != nil {
			wake()
		}
	}()
	return r
}

// persist tries until it has the block, or the catalog says that the offset is deleted, or it must give up.
func (r *request) persist() (*block, error) {
	service := r.stream.service
	ctx, cancel := wait.WithIdleTimeout(service.context, waitTimeout, errSilent, service.cache.received.Load)
	defer cancel()
	var last error
	var failingSince time.Time
	asked := false // set once another read of the metadata would tell nothing new
	for attempt, pause := 1, pauseMin; ; attempt++ {
		s := r.stream.known()
		if !s.Saved() || r.want.from < s.Stored.First {
			return nil, nil
		}
		b, err := r.try(ctx, s)
		if service.context.Err() != nil {
			return nil, context.Cause(service.context)
		}
		denied := errors.Is(err, errMissing) || errors.Is(err, objects.ErrNotFound) || errors.Is(err, objects.ErrArchived) || errors.Is(err, errDamaged)
		unknown := errors.Is(err, errUnknown)
		final := true
		switch {
		case err == nil:
		case (denied || unknown) && asked, errors.Is(err, errNoStore):
			lack := r.lack(err)
			if denied && !errors.Is(err, objects.ErrArchived) && r.accept(lack, s) {
				return nil, lack
			}
			err = lack
		case ctx.Err() != nil, last != nil && time.Since(failingSince) >= waitTimeout:
			err = cmp.Or(last, err)
		default:
			final = false
		}
		if final || attempt >= attemptsMin && !unknown {
			service.note(s, r.want.from, err)
		}
		if final {
			return b, err
		}
		if last == nil {
			failingSince = time.Now()
		}
		last = err
		r.hint = nil           // a later upload may have the offset too
		if denied || unknown { // the bucket's cleanup may have deleted what this node still takes for the stream's start
			alone := service.catchUp(ctx) != nil
			asked = alone || denied
		}
		wait.Sleep(ctx, pause)
		pause = min(2*pause, pauseMax)
	}
}

// rangeError names the offsets that a failure concerns.
type rangeError struct {
	offsets layout.Range
	cause   error
}

func (e *rangeError) Error() string { return fmt.Sprintf("%s: %v", e.offsets, e.cause) }
func (e *rangeError) Unwrap() error { return e.cause }

// lack returns the error for missing offsets. It names the offset from which an export can continue.
func (r *request) lack(cause error) *segstore.LackError {
	if e, ok := errors.AsType[*rangeError](cause); ok {
		return &segstore.LackError{Next: min(e.offsets.Next, r.below), Cause: cause}
	}
	return &segstore.LackError{Next: r.below, Cause: cause}
}

// accept lets the reader skip missing offsets, as far as the operator has accepted their loss.
func (r *request) accept(lack *segstore.LackError, s *catalog.Stream) bool {
	for _, lost := range s.Stored.Damage().Accepted {
		if lost.From <= r.tried && r.tried < lost.To {
			lack.Next = min(lack.Next, lost.To)
			lack.Accepted = true
		}
	}
	return lack.Accepted
}

func (s *Service) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, catchUpTimeout)
	defer cancel()
	return s.config.CatchUp(ctx)
}

// folder returns the cluster's folder.
func (s *Service) folder(stream *catalog.Stream) (objects.Store, error) {
	switch b := s.config.Bucket(); {
	case b == nil || Empty(stream, b):
		return nil, errUnknown
	case s.config.Store == nil:
		return nil, errNoStore
	default:
		return objects.Within(s.config.Store, b.Cluster), nil
	}
}

func (r *request) try(ctx context.Context, s *catalog.Stream) (*block, error) {
	service := r.stream.service
	w := r.want
	c := service.cache
	folder, err := service.folder(s)
	if err != nil {
		return nil, err
	}
	if w.since > 0 {
		older := func(_, after retention.Mark) bool { return after.Time < w.since }
		last, next, err := c.search(ctx, folder, labelOf(s), retention.Mark{Offset: w.from}, r.below, older)
		if err != nil {
			return nil, err
		}
		// The search does not notice missing parts, so the next part is looked up by its offset, which reveals a gap.
		// If no part follows, step back by one offset: the Reader then gets the last chunk, and continues from there.
		if next.Offset == 0 && last.Offset > w.from {
			last.Offset--
		}
		w.from = last.Offset
	}
	r.tried = w.from
	c.mu.Lock()
	p := r.hint
	if !p.holds(w.from) || p.index.label != labelOf(s) {
		p = nil
	}
	c.mu.Unlock()
	if p == nil {
		if p, err = c.locate(ctx, labelOf(s), folder, w.from, r.below); err != nil {
			return nil, err
		}
	}
	return c.await(ctx, p, w, r.bytes)
}

// await waits for the part's loads, and starts one if they don't bring the block.
func (c *cache) await(ctx context.Context, p *part, w wantedChunk, bytes int64) (*block, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for l := (*load)(nil); ; {
		if b := p.find(w); b != nil {
			c.touch(b, time.Now())
			return b, nil
		}
		// The damage that another reader has met may lie after this chunk.
		if l != nil && l.err != nil && (l.want == w || !errors.Is(l.err, errDamaged)) {
			return nil, l.err
		}
		if ctx.Err() != nil {
			return nil, &rangeError{rangeOf(p.Part), context.Cause(ctx)}
		}
		if p.loading == nil {
			c.start(p, w, bytes)
		}
		l = p.loading
		changed := p.changed.Next()
		c.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		c.mu.Lock()
	}
}
