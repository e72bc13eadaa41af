package layout

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Log is what a leader's log says about itself.
type Log struct {
	First, Next chunk.Offset
	// Digests has the running digest at each of the Probes at which a chunk begins or ends.
	Digests map[chunk.Offset]chunk.Digest
	// Thinned is above each of the Probes that has met a thinned chunk, or 0. Those have no digest.
	Thinned chunk.Offset
	// Totals are the running totals at First. Only a resume needs them.
	Totals catalog.Totals
}

// Probes returns the offsets at which a log is compared with the bucket, in order.
func (o *Objects) Probes(s *catalog.Stored) []chunk.Offset {
	probes := []chunk.Offset{s.First, s.Next}
	for _, p := range o.AllParts() {
		probes = append(probes, p.Next)
	}
	for _, c := range o.RestorePoints {
		probes = append(probes, c.Next)
	}
	slices.Sort(probes)
	return slices.Compact(probes)
}

// agrees reports whether the log may have had the messages that end at an offset with a digest.
// It can't judge those that it no longer has or has thinned, or that a restore has copied from another log.
func (l *Log) agrees(s *catalog.Stream, next chunk.Offset, digest chunk.Digest) bool {
	own, found := l.Digests[next]
	return next < max(l.First, l.Thinned) || next <= s.Origin.CopiedNext() || found && own == digest
}

// hasBoundary reports whether a chunk may begin at an offset.
func (l *Log) hasBoundary(o chunk.Offset) bool {
	_, found := l.Digests[o]
	return found || l.First <= o && o < l.Thinned
}

// Differs returns why a new leader must not add to a stream's objects, or "". o need not be complete. It must hold
// the restore points from the last recorded one on, and the parts after the recorded end of the uploads
// (Stored.Next).
func (o *Objects) Differs(s *catalog.Stream, l *Log) string {
	stored := &s.Stored
	if !l.hasBoundary(stored.Next) || stored.First < stored.Next && !l.agrees(s, stored.Next, stored.Digest) {
		return fmt.Sprintf("the bucket's messages up to offset %d are not those of the leader's log", stored.Next)
	}
	for _, c := range o.RestorePoints {
		if c.Epoch >= s.Epoch || !l.agrees(s, c.Next, c.Digest) {
			return fmt.Sprintf("the bucket has a restore point of epoch %d up to offset %d that does not fit the leader's log", c.Epoch, c.Next)
		}
	}
	for _, p := range o.Parts {
		if !l.agrees(s, p.Next, p.Digest) {
			return fmt.Sprintf("the bucket has %s, which do not fit the leader's log", p.Range())
		}
	}
	return ""
}

// Resumption says how a stream continues after `bucket resume`, which ends a halt of its uploads.
type Resumption struct {
	// Aside are the keys that move to AsidePrefix, in this order. A resume keeps there what it gives up.
	Aside []string
	// GivesUp are offsets whose saved messages contradict the log.
	GivesUp []Range
	// Missing are offsets that neither the bucket nor the log has, and whose loss is not accepted.
	Missing []Range
	Stored  catalog.Stored
	// Needed is false if the stream can continue as it is.
	Needed bool
}

// PlanResume fits the catalog and a stream's objects to the leader's log. The leader uploads again
// what its log still has, and objects that contradict the log are given up. The operator accepts some ranges as lost.
//
// A gap before the log's start changes nothing. It may only seem to be one, because the URL is wrong or a
// share is not mounted. If Stored.First passed it, the sweep would delete the objects once they are back.
func PlanResume(view *catalog.State, s *catalog.Stream, o *Objects, l *Log, accepts []Range) (r Resumption) {
	kept := &Objects{Stream: o.Stream, Generation: s.Stored.Generation}
	var rejected []string
	var foreignEnd chunk.Offset
	epoch := s.Epoch
	for _, p := range o.AllParts() {
		epoch = max(epoch, p.Epoch)
		if l.agrees(s, p.Next, p.Digest) {
			kept.addPart(p)
		} else {
			rejected = append(rejected, p.Key())
			foreignEnd = max(foreignEnd, p.Next)
		}
	}
	r.Stored = storedFrom(&s.Stored, kept.Parts, l)
	agreed := r.Stored.Next
	for _, c := range o.RestorePoints {
		epoch = max(epoch, c.Epoch)
		if l.agrees(s, c.Next, c.Digest) {
			kept.RestorePoints = append(kept.RestorePoints, c)
			agreed = max(agreed, c.Next)
		} else {
			r.Aside = append(r.Aside, c.Key())
			foreignEnd = max(foreignEnd, c.Next)
		}
	}
	if foreignEnd > agreed {
		r.GivesUp = append(r.GivesUp, Range{agreed, foreignEnd})
	}
	r.Aside = append(r.Aside, rejected...)
	r.Aside = append(r.Aside, kept.partsOnlyOf(o.named())...)
	for _, f := range o.Flawed {
		if generationOf(f.Key) != kept.Generation {
			continue // it expires with its generation
		}
		if p, is := ParsePart(f.Key); is && len(gapsOf(kept.Parts, p.First, min(p.Next, l.First))) > 0 {
			kept.Flawed = append(kept.Flawed, f) // nothing replaces it, and it may be repaired
			epoch = max(epoch, p.Epoch)
		} else {
			r.Aside = append(r.Aside, f.Key)
		}
	}
	r.Stored.Since = epoch + 1
	r.Stored.Generation = kept.Generation

	resumed := *s
	resumed.Epoch = r.Stored.Since
	resumed.Stored = r.Stored
	resumed.Stored.SetDamage(catalog.BucketDamage{Accepted: withRanges(s.Stored.Damage().Accepted, accepts)})
	left := kept.Assess(&resumed, &resumed, view)
	r.Stored.SetDamage(left.Damage)
	r.Missing = left.Missing

	last, _ := o.LastRestorePoint()
	moved := r.Stored.First != s.Stored.First || r.Stored.Next < s.Stored.Next || s.Stored.Next < l.First
	r.Needed = moved || s.Stored.Halt != "" || len(r.Aside) > 0 || last.Place().Compare(s.Stored.RestorePoint) != 0
	if r.Needed && l.Thinned > 0 && l.First <= r.Stored.First { // nothing shows whose messages the older parts have
		r.Stored.Next = r.Stored.First
		r.Stored.Totals = r.Stored.Dropped
	}
	return r
}

// partsOnlyOf returns the keys of the other parts that belong to some generations, unless one of o's restore points
// needs them. They follow their restore points to aside/, or the sweep would delete them.
func (o *Objects) partsOnlyOf(generations []catalog.Generation) (keys []string) {
	needed := o.named()
	for _, p := range o.OtherParts {
		if slices.Contains(generations, p.Generation) && !slices.Contains(needed, p.Generation) {
			keys = append(keys, p.Key())
		}
	}
	return keys
}

// withRanges returns both lists in the order of their starts. The ranges may overlap.
func withRanges(list chunk.Holes, more []Range) chunk.Holes {
	list = slices.Clone(list)
	for _, r := range more {
		list = append(list, chunk.Hole{From: r.First, To: r.Next})
	}
	slices.SortFunc(list, func(a, b chunk.Hole) int { return cmp.Compare(a.From, b.From) })
	return list
}

// storedFrom lets the uploads continue at the first offset that the log has and the parts lack.
func storedFrom(old *catalog.Stored, parts []Part, l *Log) catalog.Stored {
	stored := catalog.Stored{First: old.First, Totals: old.Dropped}
	if boundary := l.hasBoundary(old.First); old.First > l.First && !boundary {
		stored.First = l.First
	}
	stored.Next = max(stored.First, l.First)
	if stored.First < l.First {
		stored.Digest = l.Digests[l.First]
		stored.Totals = l.Totals
	}
	end := gapsOf(parts, stored.Next, math.MaxUint64)[0].First
	for _, p := range parts {
		if p.Next == end && end > stored.First {
			stored.Next = p.Next
			stored.Digest = p.Digest
			stored.Totals = p.Totals
		}
	}
	stored.Dropped = old.Dropped.AtMost(stored.Totals)
	return stored
}

// Straddler returns a recorded part that begins before the log and contradicts it further on, if no matching part
// reaches the log's start. That happens when the log has lost its end. The part's messages before the log's start are
// still valid, so the caller uploads a shortened copy. Otherwise there would be a gap.
func (o *Objects) Straddler(s *catalog.Stream, l *Log) (straddler Part, found bool) {
	for _, p := range o.Parts {
		switch {
		case p.First >= l.First || p.Next < l.First:
		case l.agrees(s, p.Next, p.Digest):
			return Part{}, false
		case l.First < p.Next && p.Next <= s.Stored.Next:
			straddler = p
			found = s.Stored.First < l.First
		}
	}
	return straddler, found
}

// Insert adds a part.
func (o *Objects) Insert(p Part) {
	at, _ := slices.BinarySearchFunc(o.Parts, p.Key(), func(q Part, key string) int { return strings.Compare(q.Key(), key) })
	o.Parts = slices.Insert(o.Parts, at, p)
}

// ManifestAt returns the last manifest that was written up to a clock.
func (v *Inventory) ManifestAt(clockMillis int64) (last Manifest, found bool) {
	for _, m := range v.Manifests {
		if m.ClockMillis <= clockMillis {
			last = m
			found = true
		}
	}
	return last, found
}

// Strangers returns what a halted cluster must move aside, because its catalog does not explain it. The
// cluster may have lost recent changes, and `cluster recover` drops streams without deleting them. So a stream
// that the catalog lacks counts as deleted only if a manifest has said so. named holds the streams of
// the ManifestAt the catalog's clock, and is nil if that can't be read.
//
// It also returns the command that ends the halt.
func Strangers(v *Inventory, view *catalog.State, named map[chunk.Incarnation]bool, url string) (streams []chunk.Incarnation, manifests []string, _ *catalog.ResumeBucket) {
	b := view.Bucket()
	resume := &catalog.ResumeBucket{Ref: b.Ref(), URL: url}
	for _, c := range v.Leases {
		resume.Serial = max(resume.Serial, c.Serial)
	}
	for _, m := range v.Manifests {
		resume.ClockMillis = max(resume.ClockMillis, m.ClockMillis)
		if m.ClockMillis > b.ClockMillis {
			manifests = append(manifests, m.Key())
		}
	}
	last, _ := v.ManifestAt(b.ClockMillis)
	for _, i := range v.Streams() {
		newest := v.Of(i).newestClock()
		resume.ClockMillis = max(resume.ClockMillis, newest)
		if deleted := named != nil && !named[i] && 0 < newest && newest < last.ClockMillis; !deleted && !existsOrUndeletable(view, i) {
			streams = append(streams, i)
		}
	}
	return streams, manifests, resume
}
