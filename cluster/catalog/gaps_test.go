package catalog

import (
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

func TestHoles_comeWithThePromotionOrNotAtAll(t *testing.T) {
	w := mirrorWorld(t)
	promote, gaps := w.step("a", MirrorPromote), chunk.Holes{{From: 9, To: 1e12}}
	promote.Gaps = &chunk.Holes{{From: 9, To: 9}}
	w.refused(promote, ErrBadArgument)
	w.refused(w.step("a", MirrorGaps), ErrBadArgument)
	promote.Gaps = &gaps
	w.ok(promote)
	late := w.step("a", MirrorGaps)
	late.Gaps = &chunk.Holes{}
	w.refused(late, ErrNoMirror)

	a := w.get("a")
	w.ok(&DeleteStreams{Streams: []OldStream{{"/", "a", a.Incarnation}}, KeepMillis: 1})
	w.ok(&UndeleteStreams{Streams: []Deletion{{a.Incarnation, a.Epoch}}, As: "c"})
	w.ok(w.step("c", MirrorDemote))
	if c := w.get("c"); !slices.Equal(c.Gaps, gaps) || !c.Mirror.Demoted {
		t.Errorf("after an undelete and a demotion it has %v and %+v", c.Gaps, c.Mirror)
	}
	w.ok(w.step("c", MirrorAttach))
	w.ok(&DeleteFeed{Name: "f"})
	if w.get("c").Mirror.Demoted {
		t.Error("a stream that has followed a feed passes for one that was only demoted")
	}
	checkState(t, w.state)
}

func TestHoles_afterARecovery(t *testing.T) {
	const now = 1.8e12
	earlier := chunk.Holes{{From: 900, To: 1e12}}
	skipped, _ := earlier.Skip(800, 0, now)
	for name, row := range map[string]struct {
		mirror          Mirror
		complete, noGap bool
		want            chunk.Holes
	}{
		"a copy from before a hole": {want: skipped},
		"a demoted stream":          {mirror: Mirror{Since: 1, Demoted: true}, want: skipped},
		"a complete copy":           {complete: true, want: earlier},
		"a mirror":                  {mirror: Mirror{Since: 1}, want: earlier},
		"no hole":                   {noGap: true},
	} {
		s := Stream{Gaps: earlier, Mirror: row.mirror}
		if got := s.GapsAfterRecovery(800, row.complete, row.noGap, now); !slices.Equal(got, row.want) {
			t.Errorf("%s: %v, want %v", name, got, row.want)
		}
	}
}
