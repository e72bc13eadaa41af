package layout

import (
	"fmt"
	"math"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// Assessment says what is wrong with a saved stream's objects.
type Assessment struct {
	// Faults and Missing leave out what the operator has accepted as lost.
	Faults  []string
	Missing []Range
	// Damage is the record for the catalog. An accepted range that has returned is no longer in it,
	// so a second loss is reported again.
	Damage catalog.BucketDamage
}

// Assess compares the objects of a stream's present generation with the catalog. before is the stream as it was before
// the list began, and after as it was in view, when the list had ended. Condemn the corrupt objects first.
func (o *Objects) Assess(before, after *catalog.Stream, view *catalog.State) (a Assessment) {
	if before.Stored.Generation != after.Stored.Generation { // the list may be older than the new one
		return Assessment{Damage: after.Stored.Damage()}
	}
	o = o.In(after.Stored.Generation)
	accepted := after.Stored.Damage().Accepted
	for _, gap := range slices.Concat(o.earlierGaps(after.Stored.First, view), gapsOf(o.Parts, after.Stored.First, before.Stored.Next)) {
		a.addGap(gap, accepted)
	}
	for _, gap := range a.Missing {
		if gap.Next <= after.Stored.First {
			a.Faults = append(a.Faults, earlierGapText(gap))
			continue
		}
		a.Faults = append(a.Faults, fmt.Sprintf("the bucket lacks %s", gap))
		a.Damage.Next = gap.Next
	}
	for _, f := range o.Flawed {
		if generationOf(f.Key) != o.Generation {
			continue
		}
		if p, is := ParsePart(f.Key); !is || a.Damage.Accepted.Between(p.First, p.Next) == 0 {
			a.Faults = append(a.Faults, f.String())
		}
		if f.Corrupt {
			a.Damage.Corrupt = append(a.Damage.Corrupt, f.Key)
		}
	}
	slices.Sort(a.Damage.Corrupt) // so the newest parts stay, whose messages a log may still have
	a.Damage.Corrupt = a.Damage.Corrupt[max(0, len(a.Damage.Corrupt)-catalog.DamageEntriesMax):]
	if last, _ := o.LastRestorePoint(); last.Epoch > after.Epoch {
		a.Faults = append(a.Faults, fmt.Sprintf("%s was not written by this cluster, whose stream is at epoch %d", last.Key(), after.Epoch))
		a.Damage.Next = math.MaxInt64
	}
	if len(a.Faults) > 0 {
		a.Damage.Fault = a.Faults[0]
	}
	return a
}

// addGap divides a gap into accepted and missing ranges.
func (a *Assessment) addGap(gap Range, accepted chunk.Holes) {
	for _, h := range accepted {
		lost := chunk.Hole{From: max(h.From, gap.First), To: min(h.To, gap.Next)}
		if lost.From >= lost.To || len(a.Damage.Accepted) == catalog.DamageEntriesMax {
			continue
		}
		if gap.First < lost.From {
			a.Missing = append(a.Missing, Range{gap.First, lost.From})
		}
		a.Damage.Accepted = append(a.Damage.Accepted, lost)
		gap.First = lost.To
	}
	if gap.First < gap.Next {
		a.Missing = append(a.Missing, gap)
	}
}

// earlierGaps returns the gaps below an offset that restore points need. It leaves out the restore points
// that the sweep may be deleting.
func (o *Objects) earlierGaps(below chunk.Offset, view *catalog.State) (gaps []Range) {
	kept := o.keptRestorePoints(func(clockMillis int64) bool { return isOld(clockMillis, view, view) })
	for _, gap := range gapsOf(o.Parts, 0, below) {
		needed := Range{gap.Next, gap.First}
		for _, c := range kept {
			if first, next := max(c.First, gap.First), min(c.From, gap.Next); first < next && c.Generation == o.Generation {
				needed = Range{min(needed.First, first), max(needed.Next, next)}
			}
		}
		if needed.First < needed.Next {
			gaps = append(gaps, needed)
		}
	}
	return gaps
}

func earlierGapText(gap Range) string {
	return fmt.Sprintf("the bucket lacks %s, which a restore of an earlier state needs", gap)
}

// Note returns the command that records the assessment, or nil if the catalog says the same already.
func (a *Assessment) Note(s *catalog.Stream) *catalog.NoteBucketDamage {
	if a.Damage.Equal(s.Stored.Damage()) {
		return nil
	}
	return &catalog.NoteBucketDamage{Stream: s.Incarnation, Since: s.Stored.Since, Generation: s.Stored.Generation, Was: s.Stored.Damage(), Damage: a.Damage}
}
