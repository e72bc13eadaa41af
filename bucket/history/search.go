package history

import (
	"context"
	"fmt"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file searches a stream's history by the keys of its parts, the uploaded files of chunks. A
// key has the part's offsets, last timestamp and running totals. A node keeps no complete index of
// the parts, so it lists a few pages of keys.

// search returns the end of the last part after from for which passes is true, or from. It stops
// at the offset below. next is the end of the part that does not pass, or zero.
func (c *cache) search(ctx context.Context, folder objects.Store, l label, from retention.Mark, below chunk.Offset, passes retention.Passes) (last, next retention.Mark, _ error) {
	if err := enter(ctx, c.requests); err != nil {
		return from, next, err
	}
	defer func() { <-c.requests }()
	ctx = c.settledBelow(ctx, l, below)
	last = from
	for last.Offset < below {
		parts, more, err := listAll(ctx, folder, l, last.Offset, pageKeys)
		if err != nil {
			return from, next, err
		}
		began := last.Offset
		for _, p := range parts {
			if !passes(startOf(p, last), endOf(p)) {
				return last, endOf(p), nil
			}
			last = endOf(p)
			if last.Offset >= below {
				break
			}
		}
		if !more || len(parts) == 0 {
			break
		}
		// Bisect the remaining range until about a page is left. Each step lists two neighbouring parts, because
		// testing the second one needs its start, which the first one's key supplies.
		for page, high := last.Offset-began, below; high > last.Offset && high-last.Offset > page; {
			middle := last.Offset + (high-last.Offset)/2
			pair, _, err := listAll(ctx, folder, l, middle, 2)
			if err != nil {
				return from, next, err
			}
			if len(pair) == 2 && pair[1].Next < below && passes(startOf(pair[1], endOf(pair[0])), endOf(pair[1])) {
				last = endOf(pair[1])
			} else {
				high = middle
			}
		}
	}
	return last, next, nil
}

// listAll is like listParts but includes the unreadable parts, because their keys still tell what they
// held. It leaves out the spareKeys extra parts, and those whose end a higher epoch has written anew.
func listAll(ctx context.Context, folder objects.Store, l label, o chunk.Offset, limit int) (_ []layout.Part, more bool, _ error) {
	page, more, err := listParts(ctx, folder, l, o, limit)
	if err != nil {
		return nil, false, err
	}
	for _, flaw := range page.Flawed {
		p, _ := layout.ParsePart(flaw.Key)
		page.Insert(p)
	}
	var parts []layout.Part
	for _, p := range page.Parts[:min(len(page.Parts), limit)] {
		if holder, _ := layout.Holder(page.Parts, p.Next-1); holder.Epoch == p.Epoch {
			parts = append(parts, p)
		}
	}
	return parts, more || len(page.Parts) > limit, nil
}

func endOf(p layout.Part) retention.Mark { return markOf(p.Next, p.Time, p.Totals) }

// startOf returns the offset, time and running totals at a part's start. After a gap the part's
// size is unknown, and counts as 0.
func startOf(p layout.Part, previous retention.Mark) retention.Mark {
	if p.First > previous.Offset {
		return markOf(p.First, previous.Time, p.Totals)
	}
	return previous
}

// oldestPart is the part that follows an offset.
type oldestPart struct {
	label label
	from  chunk.Offset
	end   retention.Mark
}

// Search returns the end of the last part between from and below for which passes is true, or from if there is none.
// It implements replication.History.
func (h *Stream) Search(ctx context.Context, from retention.Mark, below chunk.Offset, passes retention.Passes) (retention.Mark, error) {
	s := h.known()
	if o := h.oldest.Load(); o != nil && o.label == labelOf(s) && o.from == from.Offset && !passes(from, o.end) {
		return from, nil
	}
	folder, err := h.service.folder(s)
	last := from
	next := retention.Mark{}
	if err == nil {
		last, next, err = h.service.cache.search(ctx, folder, labelOf(s), from, below, passes)
	}
	if err == nil && last == from && next.Offset == 0 {
		err = fmt.Errorf("offset %d: %w", from.Offset, errMissing)
		h.service.cache.noteMiss(labelOf(s), err)
	}
	if err != nil {
		return from, fmt.Errorf("%w: %w", segstore.ErrHistory, err)
	}
	if next.Offset != 0 {
		h.oldest.Store(&oldestPart{labelOf(s), last.Offset, next})
	}
	return last, nil
}

// MarkAt returns the mark at the end of the chunk before an offset. It reads a whole part unless one ends there.
func (h *Stream) MarkAt(ctx context.Context, o chunk.Offset) (retention.Mark, error) {
	s := h.known()
	folder, err := h.service.folder(s)
	if err != nil {
		return retention.Mark{}, err
	}
	p, err := h.service.cache.locate(ctx, labelOf(s), folder, o-1, o)
	if err != nil {
		return retention.Mark{}, err
	}
	if p.Next == o {
		return endOf(p.Part), nil
	}
	totals := p.Totals
	at := retention.Mark{}
	_, err = saving.ReadPart(ctx, folder, p.Part, func(c *archive.Chunk) error {
		if c.Start() < o {
			at = retention.Mark{Offset: c.Next(), Time: c.Timestamp}
		} else {
			totals = totals.Minus(saving.TotalsOf(c))
		}
		return nil
	})
	return markOf(at.Offset, at.Time, totals), err
}
