package segstore

import (
	"errors"

	"github.com/millrace/millrace/segstore/chunk"
)

// This file lets a consumer's Reader pass a damaged segment by taking its messages from the History.
//
//	log      ──────┼─────────x─────────┼───────────▶
//	History  ────────────────┼─────────┼─────┤
//	                       from      until   end of Spare
//
// Nothing is deleted or replaced. If the History fails too, the Reader reports the damage, as it does without one.
//
// In a thinned log, the detour goes on to the highest horizon. The History may have a value that the log has removed, and
// only the History still has its tombstone.

// detour is a range of the log that a Reader takes from the History.
type detour struct {
	from, until chunk.Offset
	horizon     chunk.Offset // the Reader must not return to the log before it
	damage      *DamageError
}

// horizon returns the highest one of the sealed segments.
func (r *Reader) horizon() (highest chunk.Offset) {
	for _, s := range r.segments.layout.Load().segments {
		if sum := s.summary.Load(); sum != nil {
			highest = max(highest, sum.Thinned.Horizon)
		}
	}
	return highest
}

// Detour returns the damage because of which the Reader takes chunks of the log from the History, or nil.
func (r *Reader) Detour() *DamageError {
	if r.detour == nil {
		return nil
	}
	return r.detour.damage
}

// spareAt returns the History and the end of its spare copy, if that copy has an offset or ends there.
func (r *Reader) spareAt(o chunk.Offset) (_ History, next chunk.Offset) {
	if h := r.historyBelow(o + 1); h != nil {
		if first, next := h.Spare(); first < next && first <= o && o <= next {
			return h, next
		}
	}
	return nil, 0
}

// beginDetour enters the History at an offset, if err is damage in a segment and the History helps to pass it.
func (r *Reader) beginDetour(s *segment, from chunk.Offset, err error) (began bool) {
	damage, damaged := errors.AsType[*DamageError](err)
	if !damaged || s == nil {
		return false
	}
	h, spare := r.spareAt(from)
	horizon := r.horizon()
	until := spare
	helps := from < until
	if sum := s.summary.Load(); sum != nil && sum.NextOffset <= until {
		until = max(sum.NextOffset, horizon)
		helps = true // even if only a control chunk is left
	}
	if h == nil || !helps || spare < horizon {
		return false
	}
	r.offset = from
	r.detour = &detour{from: from, until: until, horizon: horizon, damage: damage}
	r.enter(h)
	return true
}

// seekDetour is beginDetour for a search that may have ended in damage. err is the search's error.
func (r *Reader) seekDetour(spec Spec, err error) (began bool) {
	s := r.segment
	if s == nil {
		return false
	}
	if whole := s.damage.Load(); err == nil && whole != nil {
		err = whole
	}
	switch sum := s.summary.Load(); {
	case spec.Kind == AtOffset:
		return r.beginDetour(s, spec.Offset, err)
	case spec.Kind == Last && sum != nil:
		return r.beginDetour(s, sum.NextOffset-1, err)
	case spec.Kind == AtTimestamp && r.beginDetour(s, s.base, err):
		r.pending = &pendingStart{spec: spec, truncations: r.truncations}
		return true
	}
	return false
}

// checkDetour ends a detour that is no longer needed or possible. After an error, the next call tries again.
func (r *Reader) checkDetour(commit chunk.LSN) error {
	if r.offset < r.segments.layout.Load().start.Offset { // the segment has left the log
		r.detour = nil
		return nil
	}
	if _, next := r.spareAt(r.offset); r.offset < min(r.detour.until, next) {
		return nil
	}
	if r.offset < r.detour.horizon {
		return r.detour.damage
	}
	spec := Spec{Kind: AtOffset, Offset: r.offset}
	place := &Reader{progress: r.progress, segments: r.segments, cache: r.cache}
	if err := place.lookUp(func() error { return place.seek(spec, commit) }); err != nil {
		if r.beginDetour(place.segment, r.offset, err) {
			return nil
		}
		return err
	}
	r.cursor.Rest()
	r.cursor = nil
	r.detour = nil
	r.lsn = place.lsn
	r.anchored = false
	if r.pending == nil {
		r.pending = place.pending
	}
	if r.pending == nil && place.offset < r.offset { // a search stops at the start of an unreadable segment
		r.pending = &pendingStart{spec: spec, safe: place.lsn - 1, truncations: place.truncations}
	}
	return nil
}
