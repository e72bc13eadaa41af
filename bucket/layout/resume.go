package layout

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Log is what a leader's log says about itself.
type Log struct {
	First, Next chunk.Offset
	// Digests has the running digest (a hash of all chunks so far) at each of the Probes at which a
	// chunk begins or ends.
	Digests map[chunk.Offset]chunk.Digest
}

// Probes returns the offsets at which a log is compared with the bucket, in order.
func (o *Objects) Probes(s *catalog.Stored) []chunk.Offset {
	probes := []chunk.Offset{s.First, s.Next}
	for _, p := range o.Parts {
		probes = append(probes, p.Next)
	}
	for _, c := range o.RestorePoints {
		probes = append(probes, c.Next)
	}
	slices.Sort(probes)
	return slices.Compact(probes)
}

// agrees reports whether the log may have had the messages that end at an offset with a digest.
// It can't judge those that it no longer has, or that a restore has copied from another log.
func (l *Log) agrees(s *catalog.Stream, next chunk.Offset, digest chunk.Digest) bool {
	own, found := l.Digests[next]
	return next < l.First || next <= s.Origin.FirstOffset || found && own == digest
}

// Differs returns why a new leader must not add to a stream's objects, or "". o need not be complete. It must hold
// the restore points from the last recorded one on, and the parts after the recorded end of the uploads
// (Stored.Next).
func (o *Objects) Differs(s *catalog.Stream, l *Log) string {
	stored := &s.Stored
	_, boundary := l.Digests[stored.Next]
	if !boundary || stored.First < stored.Next && !l.agrees(s, stored.Next, stored.Digest) {
		return fmt.Sprintf("the bucket's messages up to offset %d are not those of the leader's log", stored.Next)
	}
	for _, c := range o.RestorePoints {
		if c.Epoch >= s.Epoch || !l.agrees(s, c.Next, c.Digest) {
			return fmt.Sprintf("the bucket has a cut of epoch %d up to offset %d that does not fit the leader's log", c.Epoch, c.Next)
		}
	}
	for _, p := range o.Parts {
		if !l.agrees(s, p.Next, p.Digest) {
			return fmt.Sprintf("the bucket has %s, which do not fit the leader's log", Range{p.First, p.Next})
		}
	}
	return ""
}

// Resumption says how a stream continues after `bucket resume`, which ends a halt of its uploads.
type Resumption struct {
	// Aside are the keys that move to AsidePrefix, in this order. A resume keeps there what it gives up.
	Aside []string
	// GivesUp are offsets for which the stream will lack the messages that were saved.
	GivesUp []Range
	Stored  catalog.Stored
	// Needed is false if the stream can continue as it is.
	Needed bool
}

// PlanResume fits the catalog and a stream's objects to the leader's log. The leader uploads again
// what its log still has. Objects that contradict the log, and the history before a gap, are given up.
func PlanResume(s *catalog.Stream, o *Objects, l *Log) (r Resumption) {
	var parts, rejected []Part
	var foreignEnd chunk.Offset
	for _, p := range o.Parts {
		if l.agrees(s, p.Next, p.Digest) {
			parts = append(parts, p)
		} else {
			rejected = append(rejected, p)
			foreignEnd = max(foreignEnd, p.Next)
		}
	}
	first := s.Stored.First
	if _, boundary := l.Digests[first]; first > l.First && !boundary {
		first = l.First
	}
	if gaps := gapsOf(parts, first, l.First); len(gaps) > 0 {
		r.GivesUp = append(r.GivesUp, Range{first, gaps[len(gaps)-1].Next})
		first = gaps[len(gaps)-1].Next
		for len(parts) > 0 && parts[0].Next <= first {
			rejected = append(rejected, parts[0])
			parts = parts[1:]
		}
	}
	r.Stored = storedFrom(s, parts, first)

	for _, p := range o.Parts {
		r.Stored.Since = max(r.Stored.Since, p.Epoch+1)
	}
	agreed := r.Stored.Next
	for _, c := range o.RestorePoints {
		r.Stored.Since = max(r.Stored.Since, c.Epoch+1)
		switch {
		case !l.agrees(s, c.Next, c.Digest):
			foreignEnd = max(foreignEnd, c.Next)
			r.Aside = append(r.Aside, c.Key())
		case len(gapsOf(parts, c.First, min(c.From, r.Stored.Next))) > 0:
			r.Aside = append(r.Aside, c.Key())
		default:
			agreed = max(agreed, c.Next)
		}
	}
	if foreignEnd > agreed {
		r.GivesUp = append(r.GivesUp, Range{agreed, foreignEnd})
	}
	for _, p := range rejected {
		r.Aside = append(r.Aside, p.Key())
	}
	for _, f := range o.Flawed {
		if !f.Archived { // it can't be copied
			r.Aside = append(r.Aside, f.Key)
		}
	}
	last, _ := o.LastRestorePoint()
	moved := first != s.Stored.First || r.Stored.Next < s.Stored.Next || s.Stored.Next < l.First
	r.Needed = moved || s.Stored.Halt != "" || len(r.Aside) > 0 || last.Place().Compare(s.Stored.RestorePoint) != 0
	return r
}

// storedFrom describes the parts (uploaded files of chunks) that follow an offset without a gap.
func storedFrom(s *catalog.Stream, parts []Part, first chunk.Offset) catalog.Stored {
	stored := catalog.Stored{Since: s.Epoch + 1, First: first, Next: first, Dropped: s.Stored.Dropped, Totals: s.Stored.Dropped}
	if len(parts) == 0 {
		return stored
	}
	end := parts[len(parts)-1].Next
	if gaps := gapsOf(parts, first, end); len(gaps) > 0 {
		end = gaps[0].First
	}
	run, _ := Cover(parts, first, end)
	if len(run) == 0 {
		return stored
	}
	oldest, newest := run[0], run[len(run)-1]
	stored.Next = newest.Next
	stored.Digest = newest.Digest
	stored.Totals = newest.Totals
	if first != s.Stored.First { // a key has the totals only at its end, so this is an estimate
		stored.Dropped = oldest.Totals.Minus(catalog.Totals{Bytes: uint64(oldest.Size), Messages: uint64(oldest.Next - first)})
	}
	stored.Dropped = stored.Dropped.AtMost(stored.Totals)
	return stored
}

// Straddler returns a recorded part that begins before the log and contradicts it further on, if no matching part
// reaches the log's start. That happens when the log has lost its end. The part's messages before the log's start are
// still valid, so the caller uploads a shortened copy. Otherwise there would be a gap, and all older messages would
// be given up.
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
	for _, c := range v.Claims {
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
		if deleted := named != nil && !named[i] && 0 < newest && newest < last.ClockMillis; !deleted && !known(view, i) {
			streams = append(streams, i)
		}
	}
	return streams, manifests, resume
}
