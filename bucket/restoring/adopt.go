package restoring

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Adoption is a stream as a take-over continues it. It has the messages that a restore would bring
// back, but the parts stay where they are, and only the newest are read.
//
//	Stored.First                LogFirst  Stored.Next    Next
//	     ├───────┼─── parts ───┼────┼──────────┤          │
//	                                ├───────── new log ───┤
//
// The new log gets the messages that are in no part, and at least the last chunk. Consumers find the
// stream's end by that chunk, and it keeps new timestamps from going back. A cleaned or thinned stream is never tiered,
// so its new log gets all messages, unless some are known to be missing.
type Adoption struct {
	Stored   catalog.Stored
	LogFirst chunk.Offset
	// Damaged are the ranges of the history that are known to be missing or unreadable.
	Damaged []*Damage
	// Leftovers are the keys of the parts beyond the history, such as uploads that overtook one that never arrived.
	Leftovers []string

	log   Plan // of the new log's messages
	state *archive.Contents
}

// Adopt prepares a stream for a take-over, and sets p.Lost. Errors: a *Damage of the restore point, ErrStore.
func (st *State) Adopt(ctx context.Context, p *Plan) (_ *Adoption, err error) {
	a := &Adoption{log: *p}
	if a.state, err = p.savedState(ctx); err != nil {
		return nil, err
	}
	pieces := a.takePieces(p)
	next := p.first
	if len(pieces) > 0 {
		next = pieces[len(pieces)-1].Next
	}
	parts := a.takeParts(p, p.parts(st.listing), next)
	a.Stored.Since = st.highestEpoch(p.Stream) + 1
	a.Stored.SetDamage(catalog.BucketDamage{Accepted: p.accepted})
	if err := a.countTotals(ctx, p.source, parts); err != nil {
		return nil, err
	}
	end := newTail(p, a.state)
	if err := end.read(ctx, pieces); err != nil {
		return nil, err
	}
	a.Damaged = append(a.Damaged, end.damaged...)
	a.state.Sequences = end.sequences()
	a.Stored.Packed = a.state.PackedParts || end.packed // parts may be newer than the restore point

	a.LogFirst = a.Stored.Next
	a.log.pieces = slices.Clone(pieces)
	if staysOnDisk := a.state.Cleaned || !p.generation.IsZero(); staysOnDisk && len(a.Damaged) == 0 {
		a.LogFirst = p.first
	} else if c := end.last; c != nil && c.Next() == a.Stored.Next && c.Next() == next {
		a.LogFirst = max(c.Start(), p.first)
		a.log.pieces[len(pieces)-1].known = &content{Contents: a.state, chunks: []*archive.Chunk{c}}
	}
	a.log.SkipTo(a.LogFirst)
	return a, nil
}

// takePieces returns the pieces up to the stream's end. As in Scan, that is before a gap that no restore point needs.
func (a *Adoption) takePieces(p *Plan) []piece {
	taken := 0
	for i, o := range p.pieces {
		switch {
		case o.isGap() && a.state.Gaps.Between(o.First, o.Next) == uint64(o.Next-o.First):
			continue
		case o.isGap() && !p.isDamage(o.Range):
			p.Lost = &o.Range
			return p.pieces[:taken]
		case o.First >= p.stop:
			return p.pieces[:taken]
		case o.isGap() || o.flaw != "":
			a.Damaged = append(a.Damaged, o.damage(o.flaw))
		}
		taken = i + 1
	}
	return p.pieces[:taken]
}

// takeParts decides where the history ends, and returns the parts up to there. After the restore point's own parts
// it follows only those that its leader or a later one has uploaded.
func (a *Adoption) takeParts(p *Plan, all []piece, next chunk.Offset) (parts []piece) {
	stored := &a.Stored
	stored.First = p.first
	stored.Next = p.first
	stored.Generation = p.generation
	if !p.generation.IsZero() {
		stored.Thinning.Horizon = next // unless a restore point knows better
	}
	if p.chosen >= 0 {
		c := p.restorePoints[p.chosen].restorePoint
		stored.Thinning.Horizon = c.Horizon
		stored.Next = c.From
		stored.RestorePoint = catalog.SavedRestorePoint{Epoch: c.Epoch, ClockMillis: c.ClockMillis, Time: c.Time, Next: c.Next, From: c.From}
	}
	for _, o := range all {
		if o.First <= stored.Next && o.Next <= next && o.epoch >= stored.RestorePoint.Epoch {
			stored.Next = max(stored.Next, o.Next)
		}
	}
	for _, o := range all {
		if o.Next <= stored.Next {
			parts = append(parts, o)
		} else {
			a.Leftovers = append(a.Leftovers, o.part.Key())
		}
	}
	return parts
}

// countTotals finds the running totals at both ends of the history. A key has them only at its part's end, so the
// first part may have to be read.
func (a *Adoption) countTotals(ctx context.Context, source *Source, parts []piece) error {
	stored := &a.Stored
	counted := stored.First
	if len(parts) > 0 {
		last := &parts[len(parts)-1]
		stored.Totals = last.part.Totals
		counted = max(counted, last.Next)
	}
	stored.Dropped = stored.Totals
	// The totals come from the last part's key, so they omit missing parts after it. Add those messages, because
	// they may return, and would otherwise look like an offset gap.
	if counted < stored.Next {
		stored.Totals.Messages += uint64(stored.Next-counted) - a.state.Gaps.Between(counted, stored.Next)
	}
	at := slices.IndexFunc(parts, func(o piece) bool { return o.Next >= stored.First })
	if at < 0 {
		return nil
	}
	first := &parts[at]
	kept := catalog.Totals{Bytes: uint64(first.part.Size), Messages: uint64(first.Next - stored.First)} // an upper bound
	switch kept.Messages {
	case 0:
		kept.Bytes = 0
	case first.part.Totals.Messages:
		kept = first.part.Totals
	default:
		if c := source.read(ctx, first); c.err == nil {
			kept = totalsFrom(c.chunks, stored.First)
		} else if _, damaged := errors.AsType[*Damage](c.err); !damaged {
			return c.err
		}
	}
	stored.Dropped = first.part.Totals.Minus(kept).AtMost(stored.Totals)
	return nil
}

func totalsFrom(chunks []*archive.Chunk, from chunk.Offset) (t catalog.Totals) {
	for _, c := range chunks {
		if c.Next() > from {
			t = t.Plus(saving.TotalsOf(c))
		}
	}
	return t
}

// Scan passes the chunks of the new log to visit, and returns the state of the whole stream. That has no digest,
// and its Bytes count as max-bytes does. Its errors are those of Plan.Scan.
func (a *Adoption) Scan(ctx context.Context, visit func(*archive.Chunk) error) (*archive.Contents, error) {
	size := a.Stored.Size()
	log, err := a.log.scanFrom(ctx, a.state, func(c *archive.Chunk) error {
		size = size.Plus(totalsFrom([]*archive.Chunk{c}, a.Stored.Next))
		return visit(c)
	})
	if err != nil {
		return nil, err
	}
	whole := *a.state
	if log.Horizon > 0 && a.LogFirst == a.Stored.First { // the totals are only estimates after retention
		whole.Extent = log.Extent
		whole.Digest = ""
		return &whole, nil
	}
	offsets := uint64(log.Next - a.Stored.First)
	whole.Extent = archive.Extent{First: a.Stored.First, Next: log.Next, Bytes: size.Bytes, GapOffsets: offsets - min(offsets, size.Messages)}
	return &whole, nil
}

// highestEpoch includes the objects that are unreadable, have vanished or were moved aside, because they may return.
func (st *State) highestEpoch(stream chunk.Incarnation) chunk.Epoch {
	highest := st.lease.Streams[stream].Epoch
	for _, l := range st.listing.withGivenUp() {
		for _, o := range slices.Concat(l.parts(stream), l.restorePoints(stream)) {
			highest = max(highest, o.epoch)
		}
	}
	return highest
}

// HighestClock returns the highest clock of all keys, including those that only the lease still names.
func (st *State) HighestClock() int64 {
	highest := st.lease.Manifest.ClockMillis
	for _, stated := range st.lease.Streams {
		highest = max(highest, stated.ClockMillis)
	}
	for _, l := range st.listing.withGivenUp() {
		for _, m := range l.manifests() {
			highest = max(highest, m.ClockMillis)
		}
		for _, stream := range l.streams() {
			for _, o := range l.restorePoints(stream) {
				highest = max(highest, o.restorePoint.ClockMillis)
			}
		}
	}
	return highest
}

func (l *Listing) withGivenUp() []*Listing { return []*Listing{l, {own: l.givenUp}} }
