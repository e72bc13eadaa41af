package history

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/node/bucket/objects"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

const (
	// patience is how long a reader waits for a store that fails, if it has made attemptsMin by then.
	patience    = 20 * time.Second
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

// request gets the block for one cursor, in a goroutine of its own.
type request struct {
	stream *Stream
	want   want
	below  chunk.Offset // the log's start
	bytes  int64
	hint   *part

	// Guarded by the cache's lock.
	wake  func() // nil if the cursor wants something else by now
	ended time.Time
	// part had the block, and no chunk before floor is wanted. part is nil without err if the stream begins later by now.
	part  *part
	floor chunk.Offset
	err   error
}

// ask starts a request. The caller holds the cache's lock.
func (h *Stream) ask(w want, q *segstore.Demand, hint *part, bytes int64) *request {
	r, c := &request{stream: h, want: w, below: q.Below, bytes: bytes, hint: hint, wake: q.Wake}, h.service.cache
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
	service, began := r.stream.service, time.Now()
	confirming := false // the store has denied the chunk once, and the catalog was read since
	for attempt, pause := 1, pauseMin; ; attempt++ {
		s := r.stream.known()
		if !s.Saved() || r.want.from < s.Stored.First {
			return nil, nil
		}
		b, err := r.try(s)
		denied := errors.Is(err, errMissing) || errors.Is(err, objects.ErrNotFound) || errors.Is(err, errDamaged)
		final := err == nil || denied && confirming || errors.Is(err, errNoStore) || attempt >= attemptsMin && time.Since(began) >= patience
		if service.context.Err() != nil {
			return nil, context.Cause(service.context)
		}
		if final || attempt >= attemptsMin && !errors.Is(err, errUnknown) {
			service.note(s, r.want.from, err)
		}
		if final {
			return b, err
		}
		if denied || errors.Is(err, errUnknown) { // the sweep may have deleted what this node still takes for the stream's start
			confirming = service.catchUp() == nil && denied || errors.Is(err, errDamaged)
		}
		sleep(service.context, pause)
		pause = min(2*pause, pauseMax)
	}
}

func (s *Service) catchUp() error {
	ctx, cancel := context.WithTimeout(s.context, catchUpTimeout)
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

func (r *request) try(s *catalog.Stream) (*block, error) {
	service, w := r.stream.service, r.want
	c := service.cache
	folder, err := service.folder(s)
	if err != nil {
		return nil, err
	}
	if w.since > 0 {
		older := func(_, after retention.Mark) bool { return after.Time < w.since }
		last, next, err := c.search(service.context, folder, s.Incarnation, retention.Mark{Offset: w.from}, r.below, older)
		if err != nil {
			return nil, err
		}
		// The search does not see gaps, so the part that follows is found by its offset. Without one, the
		// Reader gets the last chunk, and goes on from there.
		if next.Offset == 0 && last.Offset > w.from {
			last.Offset--
		}
		w.from = last.Offset
	}
	c.mu.Lock()
	p := r.hint
	if !p.holds(w.from) || p.shelf.label != labelOf(s) {
		p = nil
	}
	c.mu.Unlock()
	if p == nil {
		if p, err = c.locate(labelOf(s), folder, w.from); err != nil {
			return nil, err
		}
	}
	return c.await(p, w, r.bytes)
}

// await waits for the part's loads, and starts one if they don't bring the block.
func (c *cache) await(p *part, w want, bytes int64) (*block, error) {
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
		if p.loading == nil {
			c.start(p, w, bytes)
		}
		l = p.loading
		changed := p.changed.Next()
		c.mu.Unlock()
		<-changed
		c.mu.Lock()
	}
}
