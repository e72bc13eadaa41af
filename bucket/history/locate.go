package history

import (
	"context"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file finds the time and the part of a consumer's next message, for its lag. A scrape waits only briefly
// for the bucket, so lookups run in the background, one at a time on a node, and their results are cached.

const (
	// lookupsMax bounds a stream's waiting lookups. Further offsets get their turn when they are asked for again.
	lookupsMax = 64
	// locationsMax bounds a stream's cached results. It is the default limit on stored offsets.
	locationsMax = 10_000
	// locationKept is how long an unused result is kept at least. It spans several scrapes.
	locationKept = 5 * time.Minute
)

// locations caches the lookups of one stream.
type locations struct {
	mu      sync.Mutex // guards the fields below
	label   label
	found   []location                     // by offset
	lookups map[chunk.Offset]chan struct{} // each is closed when it ends
	failing bool                           // the last lookup has failed
}

type location struct {
	retention.Location
	used time.Time
}

// Locate implements replication.History.
func (h *Stream) Locate(ctx context.Context, o, below chunk.Offset) (_ retention.Location, ok bool) {
	s := h.known()
	l := &h.locations
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.label != labelOf(s) {
		l.label = labelOf(s)
		l.found = nil
	}
	if at, _ := l.nearest(o); o < at.Until {
		return at, true
	}
	if done := h.startLookup(s, o, below); done != nil && !l.failing {
		l.mu.Unlock()
		select {
		case <-done:
		case <-ctx.Done():
		}
		l.mu.Lock()
	}
	if at, ok := l.nearest(o); ok {
		return at, true
	}
	// While the bucket fails, the stream's creation bounds the age, so that alerts don't fall silent.
	return retention.Location{Time: s.Created}, l.failing
}

// after returns the index of the first result that begins after an offset.
func (l *locations) after(o chunk.Offset) int {
	return sort.Search(len(l.found), func(i int) bool { return l.found[i].From > o })
}

// nearest returns the last result that begins at or before an offset.
func (l *locations) nearest(o chunk.Offset) (_ retention.Location, ok bool) {
	i := l.after(o) - 1
	if i < 0 {
		return retention.Location{}, false
	}
	l.found[i].used = time.Now()
	return l.found[i].Location, true
}

func (l *locations) add(at retention.Location) {
	now := time.Now()
	l.found = slices.DeleteFunc(l.found, func(old location) bool { return old.From == at.From || now.Sub(old.used) > locationKept })
	if len(l.found) < locationsMax {
		l.found = slices.Insert(l.found, l.after(at.From), location{at, now})
	}
}

// startLookup returns nil if too many lookups wait. The caller holds the lock of h.locations.
func (h *Stream) startLookup(s *catalog.Stream, o, below chunk.Offset) <-chan struct{} {
	l := &h.locations
	if l.lookups[o] != nil || len(l.lookups) >= lookupsMax {
		return l.lookups[o]
	}
	if l.lookups == nil {
		l.lookups = map[chunk.Offset]chan struct{}{}
	}
	done := make(chan struct{})
	l.lookups[o] = done
	go func() {
		defer close(done)
		at, err := h.lookUp(s, o, below)
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.lookups, o)
		l.failing = err != nil
		if err == nil && l.label == labelOf(s) {
			l.add(at)
		}
	}()
	return done
}

// lookUp reads the chunk with an offset through the node's cache of blocks.
func (h *Stream) lookUp(s *catalog.Stream, o, below chunk.Offset) (retention.Location, error) {
	ctx, cancel := context.WithTimeout(h.service.context, waitTimeout)
	defer cancel()
	if err := enter(ctx, h.service.lookups); err != nil {
		return retention.Location{}, err
	}
	defer func() { <-h.service.lookups }()
	r := request{stream: h, want: wantedChunk{from: o}, below: below, bytes: loadBytes}
	c := cursor{stream: h}
	defer c.Rest()
	for c.held == nil { // the cache may evict the block at once
		b, err := r.try(ctx, s)
		if err != nil {
			return retention.Location{}, err
		}
		c.part = b.part
		c.held = h.service.cache.retain(b)
	}
	c.seek(o)
	p := c.part.Part
	// The object is about as large as its messages, which saves listing the part before it.
	start := markOf(p.First, 0, p.Totals.Minus(catalog.Totals{Bytes: uint64(p.Size)}))
	return retention.Location{From: c.last.Start(), Until: c.last.Next(), Time: c.last.Timestamp, PartStart: start, PartEnd: endOf(p)}, nil
}
