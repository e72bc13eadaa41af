package layout

import (
	"fmt"
	"math"
	"slices"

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
	// Delete must be carried out in order, and only up to the first failure.
	Delete   []string
	Findings []catalog.SweepFinding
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
			w.Delete = append(w.Delete, s.Inventory.Of(i).Keys()...)
		}
	}
	for _, i := range s.Inventory.Streams() {
		undated := len(manifests) == 0 || manifests[len(manifests)-1].ClockMillis <= s.Inventory.Of(i).newestClock()
		w.Manifest = w.Manifest || undated && !known(s.After, i)
	}
	for _, text := range s.strays() {
		w.Findings = append(w.Findings, catalog.SweepFinding{Text: text})
	}
	return w, true
}

func (s *Survey) sound() bool {
	before, after := s.Before.Bucket(), s.After.Bucket()
	if !before.Started() || !after.Started() || before.Cluster != after.Cluster || before.URL != after.URL {
		return false
	}
	claimed := func(b *catalog.Bucket) bool { return b.Held.Random != 0 && JudgeClaims(b, s.Inventory.Claims) == "" }
	return before.Halt == "" && after.Halt == "" && s.After.BucketKeepMillis() > 0 && (claimed(before) || claimed(after))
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
	if !existed || !after.Saved() || after.Restoring() || after.Stored.Halt != "" || before.Stored.Since != after.Stored.Since {
		return
	}
	o := s.Inventory.Of(after.Incarnation)
	faults := o.Faults(before, after, s.After)
	for _, text := range faults {
		w.Findings = append(w.Findings, catalog.SweepFinding{Stream: o.Stream, Text: text})
	}
	if o.Lacks(before.Stored.RestorePoint) {
		w.WithoutRestorePoint = append(w.WithoutRestorePoint, o.Stream)
		return
	}
	last, hasPoint := o.LastRestorePoint()
	if len(faults) > 0 || !hasPoint || len(gapsOf(o.Parts, last.First, last.From)) > 0 {
		return
	}
	kept := o.keptRestorePoints(s.old)
	for _, c := range o.RestorePoints[:len(o.RestorePoints)-len(kept)] {
		w.Delete = append(w.Delete, c.Key())
	}
	needed := after.Stored.First
	for _, c := range kept {
		needed = min(needed, c.First)
	}
	for _, p := range o.Parts {
		if p.Next <= needed {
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
		return known(s.Before, i) || known(s.After, i) || !s.Inventory.dates(o, s.old) || len(o.Flawed) > 0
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
		if known(view, i) || !v.dates(o, func(clockMillis int64) bool { return isOld(clockMillis, view, view) }) {
			texts = append(texts, o.restorePointFaults(math.MaxUint64, view)...)
		}
		for _, text := range texts {
			faults = append(faults, fmt.Sprintf("in the deleted stream %s, which no resume can mend, %s", i, text))
		}
	}
	return faults
}

// dates reports whether an old manifest is newer than a stream's restore points.
func (v *Inventory) dates(o *Objects, old func(clockMillis int64) bool) bool {
	newest := o.newestClock()
	return slices.ContainsFunc(v.Manifests, func(m Manifest) bool { return m.ClockMillis > newest && old(m.ClockMillis) })
}

// known reports whether a stream exists, or can be undeleted.
func known(view *catalog.State, i chunk.Incarnation) bool {
	_, live := view.Incarnation(i)
	_, kept := view.Deleted(i)
	return live || kept
}
