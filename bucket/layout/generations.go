package layout

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// A generation is one whole copy of a stream's messages. Parts of different generations must never be mixed, because an
// older one may have a value whose tombstone a newer one lacks. A stream's restore points form one sequence, and each
// names the generation of its parts:
//
//	parts of the first generation   ├────┼────┼────┼────┼────┤
//	parts of the second             ├─ ─ ─ ─ ─ ─ ─ ─ ─┼────────┼────┼────┤
//	restore points                       1    1    1    1    1 2    2    2

// generationMark begins the generation in a key. It sorts after all digits, and so after the keys of the first generation.
const generationMark = "g"

func generationText(g catalog.Generation) string {
	if g.IsZero() {
		return ""
	}
	return fmt.Sprintf("%s%020d-%015d-", generationMark, g.Epoch, g.ClockMillis)
}

// generation reads what generationText has written, and reports whether that was anything.
func (f *fields) generation() (g catalog.Generation, found bool) {
	if f.rest, found = strings.CutPrefix(f.rest, generationMark); found {
		g = catalog.Generation{Epoch: chunk.Epoch(f.count()), ClockMillis: f.millis()}
	}
	return g, found
}

// In returns the objects with the parts of one generation as their Parts.
func (o *Objects) In(g catalog.Generation) *Objects {
	in := &Objects{Stream: o.Stream, Generation: g, RestorePoints: slices.Clone(o.RestorePoints), Flawed: slices.Clone(o.Flawed)}
	for _, p := range o.AllParts() {
		in.addPart(p)
	}
	return in
}

func (o *Objects) addPart(p Part) {
	if p.Generation == o.Generation {
		o.Parts = append(o.Parts, p)
	} else {
		o.OtherParts = append(o.OtherParts, p)
	}
}

// AllParts returns the parts of all generations, in the order of their keys.
func (o *Objects) AllParts() []Part {
	all := slices.Concat(o.Parts, o.OtherParts)
	slices.SortStableFunc(all, func(a, b Part) int { return a.Generation.Compare(b.Generation) })
	return all
}

// generationOf returns the generation in the key of a part or a restore point.
func generationOf(key string) catalog.Generation {
	if p, is := ParsePart(key); is {
		return p.Generation
	}
	c, _ := ParseRestorePoint(key)
	return c.Generation
}

// named returns the generations that restore points name, each once.
func (o *Objects) named() (list []catalog.Generation) {
	for _, c := range o.RestorePoints {
		if !slices.Contains(list, c.Generation) {
			list = append(list, c.Generation)
		}
	}
	return list
}

// over reports whether a generation can't become a stream's any more. It may be the present one.
func over(g catalog.Generation, s *catalog.Stream) bool {
	return g.Epoch < s.Epoch || g.Compare(s.Stored.Generation) <= 0
}

// expireGenerations deletes the parts of the old and the abandoned generations that no restore point needs. Such a
// restore point may still be on its way. So a generation stays until an old restore point would sort after that.
func (s *Survey) expireGenerations(w *Sweeping, o *Objects, before *catalog.Stream) {
	flawedParts, flawedPoints := o.flawed()
	oldest := o.keptRestorePoints(s.old)[0]
	if !s.old(oldest.ClockMillis) {
		return
	}
	needed := map[catalog.Generation]bool{o.Generation: true}
	for _, c := range slices.Concat(flawedPoints, o.RestorePoints) {
		if c.Place().Compare(oldest.Place()) >= 0 {
			needed[c.Generation] = true
		}
	}
	for _, p := range slices.Concat(flawedParts, o.OtherParts) {
		g := p.Generation
		superseded := g.Epoch < oldest.Epoch || g.Compare(oldest.Generation) < 0
		if superseded && over(g, before) && !needed[g] {
			w.Delete = append(w.Delete, p.Key())
		}
	}
}

// FormerFaults describes what is wrong with the other generations, as far as restore points still need them. Nothing
// can repair that, and it ends when those restore points expire.
func (o *Objects) FormerFaults(view *catalog.State) (faults []string) {
	for _, g := range o.named() {
		if g != o.Generation {
			for _, gap := range o.In(g).earlierGaps(math.MaxUint64, view) {
				faults = append(faults, earlierGapText(gap))
			}
		}
	}
	for _, f := range o.Flawed {
		if generationOf(f.Key) != o.Generation {
			faults = append(faults, f.String())
		}
	}
	for i, text := range faults {
		faults[i] = "in an earlier generation, which expires after bucket.keep_deleted, " + text
	}
	return faults
}

// Cleaning describes the log of a stream that the cleaner works on.
type Cleaning struct {
	Thinning catalog.Thinning
	// Bytes counts the log's messages as catalog.Totals does.
	Bytes uint64
	// UnitStart is where the newest retention unit begins. The cleaner waits until the parts reach that far.
	UnitStart chunk.Offset
}

// ThinningOf sums up a copy.
func ThinningOf(c chunk.Cleaned) catalog.Thinning {
	return catalog.Thinning{Clean: min(c.Clean(), c.Horizon), Horizon: c.Horizon, Purge: c.Purge}
}

// WhyNewGeneration returns why a stream should be uploaded again, or "". It saves no fewer than slackBytes for its size
// alone. hasDeadline means that replaced values must leave the bucket.
func WhyNewGeneration(view *catalog.State, s *catalog.Stream, log *Cleaning, hasDeadline bool, slackBytes uint64) string {
	stored := &s.Stored
	damage := stored.Damage()
	switch size := stored.Size().Bytes; {
	case s.Tiered() || log.Thinning.Horizon == 0:
		return ""
	case damage.Next > stored.First || damage.Accepted.End() > stored.First:
		return "the bucket has lost a part"
	case !log.Thinning.Exceeds(stored.Thinning): // a new leader must not bring erased values back
		return ""
	case size >= 2*log.Bytes && size-log.Bytes >= slackBytes:
		return "the parts are twice as large as the log"
	case hasDeadline && view.Bucket().ClockMillis-stored.Generation.ClockMillis >= view.BucketKeepMillis():
		return "replaced values must leave the bucket"
	}
	return ""
}
