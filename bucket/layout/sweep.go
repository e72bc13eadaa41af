package layout

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Survey is what a sweep knows. A sweep is the periodic deletion of the objects that nothing needs any more.
type Survey struct {
	// Inventory is a complete list of the cluster's folder.
	Inventory *Inventory
	// Before and After were read from a majority, before the list began and after it had ended.
	Before, After *catalog.State
	// Named holds the streams that any listed manifest (snapshot of the definitions) names. It is nil
	// unless all were read.
	Named map[chunk.Incarnation]bool
}

// Sweeping is what a sweep does.
type Sweeping struct {
	// Delete is carried out in Batches.
	Delete []string
	// Damage updates the streams' records. Findings are the objects that belong to no stream.
	Damage   []*catalog.NoteBucketDamage
	Findings []catalog.SweepFinding
	// Faulty means that some stream has a fault that the operator has not accepted.
	Faulty bool
	// WithoutRestorePoint are the streams whose last restore point is missing.
	WithoutRestorePoint []chunk.Incarnation
	// Manifest asks for a new one, whose age will show how long a stream has been deleted.
	Manifest bool
}

// Sweep decides which objects nothing needs any more. In doubt it keeps them. ok is false if the
// survey allows no decision at all.
func Sweep(s *Survey) (w Sweeping, ok bool) {
	if !s.sound() {
		return w, false
	}
	manifests := s.Inventory.Manifests
	for i := 0; i+1 < len(manifests) && s.old(manifests[i+1].ClockMillis); i++ {
		w.Delete = append(w.Delete, manifests[i].Key())
	}
	for stream := range s.After.Streams() {
		s.sweepStream(&w, stream)
	}
	for _, i := range s.Orphans() {
		if s.Named != nil && !s.Named[i] {
			w.Delete = append(w.Delete, s.Inventory.Of(i).AllKeys()...)
		}
	}
	s.sweepTimes(&w)
	for _, i := range s.Inventory.Streams() {
		undated := len(manifests) == 0 || manifests[len(manifests)-1].ClockMillis <= s.Inventory.Of(i).newestClock()
		w.Manifest = w.Manifest || undated && !existsOrUndeletable(s.After, i)
	}
	for _, text := range s.strays() {
		w.Findings = append(w.Findings, catalog.SweepFinding{Text: text})
	}
	return w, true
}

// Batches groups the keys that may be deleted at the same time. A batch must not begin unless all earlier
// ones have succeeded. Manifests go first and parts last, and restore points go from each stream's oldest on,
// so an interrupted sweep leaves only whole states, with none missing between them.
func (w *Sweeping) Batches() (batches [][]string) {
	var parts []string
	var points [][]string
	taken := map[chunk.Incarnation]int{}
	for _, key := range w.Delete {
		if strings.HasPrefix(key, PartsPrefix) || strings.HasPrefix(key, TimesPrefix) {
			parts = append(parts, key)
		} else if c, is := ParseRestorePoint(key); is {
			at := taken[c.Stream]
			taken[c.Stream]++
			if at == len(points) {
				points = append(points, nil)
			}
			points[at] = append(points[at], key)
		} else {
			batches = append(batches, []string{key})
		}
	}
	return append(append(batches, points...), parts)
}

// OriginPrefix and a cluster's folder begin the origin of a stream that is restored from that folder.
const OriginPrefix = "bucket/"

// SweepPaused reports whether nothing may be deleted, because a restore into this cluster reads the
// cluster's own folder, or was interrupted and may be repeated.
func SweepPaused(view *catalog.State) bool {
	b := view.Bucket()
	if b == nil || b.ClockMillis < b.SweepAfterMillis {
		return true
	}
	for s := range view.Streams() {
		if s.Restoring() && strings.HasPrefix(s.Origin.ID, OriginPrefix+b.Cluster) {
			return true
		}
	}
	return false
}

func (s *Survey) sound() bool {
	before := s.Before.Bucket()
	after := s.After.Bucket()
	if !before.Started() || !after.Started() || before.Cluster != after.Cluster || before.URL != after.URL {
		return false
	}
	holdsLease := func(b *catalog.Bucket) bool { return b.Held.Random != 0 && JudgeLeases(b, s.Inventory.Leases) == "" }
	return before.WhyNotSaving() == "" && after.Halt == "" && s.After.BucketKeepMillis() > 0 && (holdsLease(before) || holdsLease(after))
}

// old reports whether an object was written at least bucket.keep_deleted before the list began. Its
// writer may have read the clock just before its lease on the folder ran out, so old adds a margin.
func (s *Survey) old(clockMillis int64) bool { return isOld(clockMillis, s.Before, s.After) }

func isOld(clockMillis int64, before, after *catalog.State) bool {
	b := before.Bucket()
	return b != nil && b.ClockMillis-clockMillis-b.FreshMillis() >= after.BucketKeepMillis()
}

func (s *Survey) sweepStream(w *Sweeping, after *catalog.Stream) {
	before, existed := s.Before.Incarnation(after.Incarnation)
	if !existed || !after.Saved() || after.Restoring() || after.Stored.Halt != "" {
		return
	}
	if before.Stored.Since != after.Stored.Since || before.Stored.Generation != after.Stored.Generation {
		return
	}
	o := s.Inventory.Of(after.Incarnation).In(after.Stored.Generation)
	o.Condemn(after.Stored.Damage().Corrupt)
	found := o.Assess(before, after, s.After)
	w.Faulty = w.Faulty || len(found.Faults) > 0
	if note := found.Note(after); note != nil {
		w.Damage = append(w.Damage, note)
	}
	if o.Lacks(before.Stored.RestorePoint) {
		w.WithoutRestorePoint = append(w.WithoutRestorePoint, o.Stream)
		return
	}
	last, hasPoint := o.LastRestorePoint()
	if !hasPoint || last.Epoch > after.Epoch {
		return
	}
	if last.Generation != o.Generation && over(last.Generation, before) { // a late upload; an idle stream would keep its parts for ever
		w.WithoutRestorePoint = append(w.WithoutRestorePoint, o.Stream)
	}
	s.expire(w, o, after.Stored.First, last.From)
	s.expireGenerations(w, o, before)
}

// expire deletes what retention has released of a stream, whose parts should have the offsets from first up to next.
// Damage adds nothing to that.
func (s *Survey) expire(w *Sweeping, o *Objects, first, next chunk.Offset) {
	flawedParts, flawedPoints := o.flawed()
	oldest := o.keptRestorePoints(s.old)[0]
	gaps := gapsOf(o.Parts, first, next)
	needed := first
	for _, c := range slices.Concat(flawedPoints, o.RestorePoints) {
		// A restore point holds some messages itself. They are the last copy if their part is missing.
		lastCopy := c.Generation == o.Generation && slices.ContainsFunc(gaps, func(gap Range) bool { return max(gap.First, c.From) < min(gap.Next, c.Next) })
		expired := c.Place().Compare(oldest.Place()) < 0 && s.old(oldest.ClockMillis)
		if !expired {
			needed = min(needed, c.First)
		} else if !lastCopy {
			w.Delete = append(w.Delete, c.Key())
		}
	}
	for _, p := range slices.Concat(flawedParts, o.Parts) {
		if p.Next <= needed && p.Generation == o.Generation {
			w.Delete = append(w.Delete, p.Key())
		}
	}
}

// Orphans returns the streams whose objects the sweep deletes unless a manifest names them. The caller reads the
// manifests only if there are some.
//
// An idle stream has old restore points even if it was just deleted, and no manifest may have named it. So it needs
// an old manifest that is newer than its restore points. If that lacks the stream, the deletion is as old.
func (s *Survey) Orphans() []chunk.Incarnation {
	if !s.sound() || len(s.Inventory.Flawed) > 0 {
		return nil
	}
	return slices.DeleteFunc(s.Inventory.Streams(), func(i chunk.Incarnation) bool {
		o := s.Inventory.Of(i)
		_, flawedPoints := o.flawed()
		return existsOrUndeletable(s.Before, i) || existsOrUndeletable(s.After, i) || !s.Inventory.dates(o, s.old) || len(flawedPoints) > 0
	})
}

// strays describes the keys that nothing deletes, including the unreadable objects of deleted streams.
func (s *Survey) strays() []string {
	texts := s.Inventory.Strays()
	for _, i := range s.Inventory.Streams() {
		if _, live := s.After.Incarnation(i); !live {
			for _, f := range s.Inventory.Of(i).Flawed {
				texts = append(texts, f.String())
			}
		}
	}
	return texts
}

// DeletedFaults describes what is wrong with the objects of deleted streams. It leaves out the gaps of those that a sweep may be deleting.
func DeletedFaults(v *Inventory, view *catalog.State) (faults []string) {
	for _, i := range v.Streams() {
		if _, live := view.Incarnation(i); live {
			continue
		}
		o := v.Of(i)
		var texts []string
		for _, f := range o.Flawed {
			texts = append(texts, f.String())
		}
		if existsOrUndeletable(view, i) || !v.dates(o, func(clockMillis int64) bool { return isOld(clockMillis, view, view) }) {
			for _, g := range o.named() {
				for _, gap := range o.In(g).earlierGaps(math.MaxUint64, view) {
					texts = append(texts, earlierGapText(gap))
				}
			}
		}
		for _, text := range texts {
			faults = append(faults, fmt.Sprintf("in the deleted stream %s, which no resume can repair, %s", i, text))
		}
	}
	return faults
}

// dates reports whether an old manifest is newer than a stream's restore points.
func (v *Inventory) dates(o *Objects, old func(clockMillis int64) bool) bool {
	newest := o.newestClock()
	return slices.ContainsFunc(v.Manifests, func(m Manifest) bool { return m.ClockMillis > newest && old(m.ClockMillis) })
}

// existsOrUndeletable reports whether a stream exists, or can be undeleted.
func existsOrUndeletable(view *catalog.State, i chunk.Incarnation) bool {
	_, live := view.Incarnation(i)
	_, kept := view.Deleted(i)
	return live || kept
}
