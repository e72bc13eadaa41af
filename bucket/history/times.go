package history

import (
	"context"
	"fmt"
	"math"
	"slices"
	"sync"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/recordtime"
)

// This file finds the parts that may have a record with a given timestamp. A part's highest one is in its
// layout.TimeNote, or else close to the time in its key. Those come in any order, so a search can't bisect the keys. It
// lists them page by page, and the node remembers the highest time of each full page. Later searches then list one or
// two pages, however long the history is.

// timePage stands for the parts of one list request, which have no gap.
type timePage struct {
	from, next chunk.Offset
	highest    chunk.Timestamp
}

// timePages are the known pages of one stream. There is one for about 8 GiB.
type timePages struct {
	mu    sync.Mutex // guards the fields below
	label label
	pages []timePage
}

// skip returns the first offset from a given one on that no page shows to be older than a time.
func (p *timePages) skip(l label, from chunk.Offset, t chunk.Timestamp) chunk.Offset {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.label != l {
		return from
	}
	for _, page := range p.pages {
		if page.holds(from) && page.highest < t {
			from = page.next
		}
	}
	return from
}

// at returns a page with an offset.
func (p *timePages) at(l label, o chunk.Offset) (_ timePage, known bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	i := slices.IndexFunc(p.pages, func(page timePage) bool { return page.holds(o) })
	if i < 0 || p.label != l {
		return timePage{}, false
	}
	return p.pages[i], true
}

func (p timePage) holds(o chunk.Offset) bool { return p.from <= o && o < p.next }

// add remembers a page unless a known one has its start, and forgets those before the stream's first offset.
func (p *timePages) add(l label, first chunk.Offset, page timePage) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.pages = slices.DeleteFunc(p.pages, func(old timePage) bool { return p.label != l || old.next <= first })
	p.label = l
	if slices.ContainsFunc(p.pages, func(old timePage) bool { return old.holds(page.from) }) {
		return
	}
	at := 0
	for at < len(p.pages) && p.pages[at].from < page.from {
		at++
	}
	p.pages = slices.Insert(p.pages, at, page)
}

// FindTimeSpan implements segstore.History. Offsets that no listed part has count as a span, so that their reader
// decides whether they may be skipped.
func (h *Stream) FindTimeSpan(ctx context.Context, from, below chunk.Offset, t chunk.Timestamp) (_ segstore.TimeSpan, found bool, _ error) {
	s := h.known()
	l := labelOf(s)
	for from = h.times.skip(l, from, t); from < below; from = h.times.skip(l, from, t) {
		older, span, err := h.searchPage(ctx, s, from, below, t)
		if err != nil {
			return segstore.TimeSpan{}, false, err
		}
		if span != nil {
			return *span, true, nil
		}
		from = older.next
	}
	return segstore.TimeSpan{}, false, nil
}

// HighestTime implements segstore.History. It lists only the pages that are unknown, or partly outside the offsets.
func (h *Stream) HighestTime(ctx context.Context, from, below chunk.Offset) (chunk.Timestamp, error) {
	const anyTime = math.MaxInt64
	s := h.known()
	highest := recordtime.None
	for from < below {
		page, known := h.times.at(labelOf(s), from)
		if !known || page.from < from || page.next > below {
			end := below
			if known { // so that the next known page is met at its start
				end = min(below, page.next)
			}
			var missing *segstore.TimeSpan
			var err error
			if page, missing, err = h.searchPage(ctx, s, from, end, anyTime); err != nil || missing != nil {
				return anyTime, err
			}
		}
		highest = max(highest, page.highest)
		from = page.next
	}
	return highest, nil
}

// searchPage makes one list request. It returns the first span that may reach a time, or else the parts that it has passed.
func (h *Stream) searchPage(ctx context.Context, s *catalog.Stream, from, below chunk.Offset, t chunk.Timestamp) (older timePage, _ *segstore.TimeSpan, _ error) {
	l := labelOf(s)
	folder, err := h.service.folder(s)
	var parts []timedPart
	var more bool
	if err == nil {
		parts, more, err = h.service.cache.listPage(ctx, folder, l, from, below)
	}
	if err != nil {
		return older, nil, fmt.Errorf("%w: %w", segstore.ErrHistory, err)
	}
	older = timePage{from: from, next: from, highest: recordtime.None}
	for _, p := range parts {
		switch {
		case p.First > older.next:
			return older, &segstore.TimeSpan{From: older.next, Next: min(p.First, below)}, nil
		case p.highest >= t:
			return older, &segstore.TimeSpan{From: older.next, Next: min(p.Next, below), Estimated: !p.noted}, nil
		}
		older.next = p.Next
		older.highest = max(older.highest, p.highest)
		if p.Next >= below {
			return older, nil, nil
		}
	}
	if !more || len(parts) == 0 {
		return older, &segstore.TimeSpan{From: older.next, Next: below}, nil
	}
	h.times.add(l, s.Stored.First, older)
	return older, nil, nil
}

// timedPart is a part with the highest timestamp of its records. Unless that is noted, it is the part's Time.
type timedPart struct {
	layout.Part
	highest chunk.Timestamp
	noted   bool
}

func (c *cache) listPage(ctx context.Context, folder objects.Store, l label, from, below chunk.Offset) (page []timedPart, more bool, _ error) {
	if err := enter(ctx, c.requests); err != nil {
		return nil, false, err
	}
	defer func() { <-c.requests }()
	ctx = c.settledBelow(ctx, l, below)
	parts, more, err := listAll(ctx, folder, l, from, pageKeysMax)
	if err != nil || len(parts) == 0 {
		return nil, false, err
	}
	notes := map[layout.PartID]chunk.Timestamp{}
	for object, err := range folder.List(ctx, layout.TimesIn(l.stream, l.generation), layout.TimesAfter(l.stream, l.generation, from), 0) {
		if err != nil {
			return nil, false, err
		}
		if object.Key > layout.TimesAfter(l.stream, l.generation, parts[len(parts)-1].Next) {
			break
		}
		if note, ours := layout.ParseTimeNote(object.Key); ours {
			notes[note.Of] = note.Highest
		}
	}
	for _, p := range parts {
		highest, noted := notes[p.ID()]
		if !noted {
			highest = p.Time
		}
		page = append(page, timedPart{Part: p, highest: highest, noted: noted})
	}
	return page, more, nil
}
