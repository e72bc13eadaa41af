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

// request gets the block of chunks that one cursor missed in the cache, in a goroutine of its own. The
// block comes from a part, which is an object in the bucket with a run of the stream's messages.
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
		b, err := r.fetch()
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

// fetch tries until it has the block, or must give up. It returns neither a block nor an error if the
// catalog says that the bucket no longer keeps the offset, as after retention.
//
// A missing part does not prove that messages are lost. Retention first raises the stream's first
// offset in the catalog, and the parts below it are deleted later. This node's copy of the catalog
// may be behind, and still show such a part. Failing at once would end a reader for no reason, and
// skipping would hide a real loss. So fetch updates its catalog from a majority, and tries again:
//
//	the attempt finds            fetch                                      and ends with
//	a missing or damaged part    updates the catalog, and tries once more   a LackError
//	an archived part             the same                                   a LackError
//	no part in the catalog       updates it and retries for waitTimeout     a plain error
//	the same, with no majority   tries once more                            a LackError
//	no bucket.url on this node   gives up at once                           a LackError
//	any other failure            retries for waitTimeout                    a plain error
//
// In the first two rows, the node goes by its own catalog if no majority answers. A LackError says
// that a retry won't help, and which offsets are affected, but it is still an error for the reader.
// Messages count as lost, so that the reader goes on after them, only in the first row and only if
// the operator has accepted their loss. An archived part is never lost, because it can be restored
// in the store.
func (r *request) fetch() (*block, error) {
	service := r.stream.service
	ctx, cancel := wait.WithIdleTimeout(service.context, waitTimeout, errSilent, service.cache.received.Load)
	defer cancel()
	var last error
	var failingSince time.Time
	catalogChecked := false // another update of the catalog would tell nothing new
	for attempt, pause := 1, pauseMin; ; attempt++ {
		s := r.stream.known()
		if !s.Saved() || r.want.from < s.Stored.First {
			return nil, nil
		}
		b, err := r.try(ctx, s)
		if service.context.Err() != nil {
			return nil, context.Cause(service.context)
		}
		archived := errors.Is(err, objects.ErrArchived)
		unreadable := archived || errors.Is(err, errMissing) || errors.Is(err, objects.ErrNotFound) || errors.Is(err, errDamaged)
		unknown := errors.Is(err, errUnknown)
		catalogMayExplain := unreadable || unknown
		failedTooLong := last != nil && time.Since(failingSince) >= waitTimeout
		final := true
		switch {
		case err == nil:
		case catalogMayExplain && catalogChecked, errors.Is(err, errNoStore):
			lack := r.lack(err)
			if unreadable && !archived && r.accept(lack, s) {
				return nil, lack // an accepted loss is no failure to report
			}
			err = lack
		case ctx.Err() != nil, failedTooLong:
			err = cmp.Or(last, err) // the timeout may have cut this attempt short
		default:
			final = false
		}
		keepsFailing := attempt >= attemptsMin && !unknown
		if final || keepsFailing {
			service.note(s, r.want.from, err) // for the node's status and log; nil clears a failure
		}
		if final {
			return b, err
		}
		if last == nil {
			failingSince = time.Now()
		}
		last = err
		r.hint = nil // a later upload may have the offset too
		if catalogMayExplain {
			// A current catalog that shows no part may yet change: if a stream is older than its
			// uploads, its leader has still to record where it begins. So that case keeps asking.
			noMajority := service.catchUp(ctx) != nil
			catalogChecked = noMajority || unreadable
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
			return nil, &rangeError{p.Range(), context.Cause(ctx)}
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
