package replication

import (
	"math"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// This file lets a leader evict saved messages ahead of the local limits, because a replica's disk is filling up.

// Cached describes the log for retention.PlanEviction. It returns false if no message may leave the disk now.
func (r *Replica) Cached() (c retention.Cached, ok bool) {
	log := r.log.Load()
	saved, ok := r.core.saved()
	if log == nil || !ok || !saved.MayEvict(log.First(), 0) || log.Stats().Cleaned.Horizon > 0 {
		return c, false
	}
	c.Saved = saved.Next.Offset
	for _, s := range log.Segments() {
		c.Segments = append(c.Segments, s.Summary)
	}
	return c, true
}

// Evict makes a leader drop the retention units that begin below an offset, as soon as the bucket has them. It
// ends the newest unit if that is one of them. Evict does not wait, and does nothing without a local limit.
func (r *Replica) Evict(below chunk.Offset) {
	r.inbox.do(func() {
		c := &r.core
		if !c.healthy() || !c.leads() || !c.stream.Settings.boundsLocally() {
			return
		}
		r.retention.evictBelow = max(r.retention.evictBelow, min(below, c.run.log.Next()))
		r.retention.request()
	})
}

// evictionEnd returns where the log starts after the requested eviction. It returns false if no unit begins there yet.
func (r *retainer) evictionEnd() (_ chunk.Offset, ok bool) {
	log := r.core.run.log
	if r.evictBelow <= log.First() {
		return 0, true
	}
	for _, s := range log.Segments() {
		if s.UnitStart && s.BaseOffset >= r.evictBelow {
			return s.BaseOffset, true
		}
	}
	return 0, false
}

// eviction returns the policy that drops the requested units that the bucket has, and asks for the upload of the others.
// Unlike the local limits, it may take the last message: during a disk alarm, no newer one can arrive.
func (r *retainer) eviction(saved *retention.Saved, expired chunk.Offset) (_ retention.Policy, wanted bool) {
	end, _ := r.evictionEnd()
	if end > saved.Next.Offset {
		r.requestParts(end)
	}
	policy := retention.Policy{Trim: retention.Trim{Before: end, Newest: math.MaxInt64}, Floor: &saved.Next.Offset}
	return policy, end != 0 && saved.MayEvict(r.core.run.log.First(), expired)
}

// requestParts has the messages below an offset uploaded as parts, however few they are.
func (r *retainer) requestParts(below chunk.Offset) {
	r.evicting.Store(max(r.evicting.Load(), uint64(below)))
}

// saveDamaged requests parts up to the end of the newest damaged unit, because readers can take only parts
// from the bucket.
func (r *retainer) saveDamaged() {
	log := r.core.run.log
	saved, ok := r.core.saved()
	if !ok || len(log.Integrity.Damaged()) == 0 {
		return
	}
	damaged := false
	for _, s := range log.Segments() {
		if damaged && s.UnitStart {
			damaged = false
			if s.BaseOffset > saved.Next.Offset {
				r.requestParts(s.BaseOffset)
			}
		}
		damaged = damaged || s.Damage != nil
	}
}
