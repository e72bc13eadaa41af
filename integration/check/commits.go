package check

import (
	"cmp"
	"fmt"
	"slices"
	"sort"

	"github.com/millrace/millrace/integration/history"
)

// A Kafka group's commit has an answer, so no fault may undo an acknowledged one, and no leader may give an older
// value. Yet the offset is no linearizable register. A commit without an acknowledgement may take effect at any later
// time, and a fetch may show one that is then lost. So such a commit explains an answer, but replaces no other commit.

// position is the value of a commit. The zero value means that the group has none.
type position struct {
	offset   uint64
	metadata string
}

func positionOf(op *history.Op) position { return position{offset: op.Value, metadata: op.Metadata} }

func (p position) String() string {
	return fmt.Sprintf("%d with the metadata %.40q", p.offset, p.metadata)
}

// groupOffsets judges the groups that have one writer, or those that have several.
func groupOffsets(v *resultBuilder, s *stream, several bool) {
	for _, commits := range groupBy(s.ops[history.Commit], referenceOf) {
		if several != hasSeveralClients(commits) {
			continue
		}
		fetches := filter(s.ops[history.FetchCommit], func(f *history.Op) bool { return succeeded(f) && f.Reference == commits[0].Reference })
		g := newGroupOffset(commits, fetches)
		for _, f := range fetches {
			g.checkAnswer(v, f)
		}
	}
}

// groupOffset is the history of one group.
type groupOffset struct {
	commits map[position]ops
	// proofs show that their position was durable at some moment of their duration. They are the acknowledged commits,
	// and the fetches that only earlier acknowledged commits explain. Both their starts and their ends rise.
	proofs ops
}

func newGroupOffset(commits, fetches ops) *groupOffset {
	beginning := &history.Op{Start: -1, End: -1, Result: history.OK}
	g := &groupOffset{commits: map[position]ops{{}: {beginning}}}
	for _, c := range commits {
		g.commits[positionOf(c)] = append(g.commits[positionOf(c)], c)
	}
	proofs := slices.Concat(ops{beginning}, filter(commits, succeeded), filter(fetches, g.showsDurable))
	slices.SortStableFunc(proofs, func(a, b *history.Op) int { return cmp.Compare(a.End, b.End) })
	for _, p := range proofs {
		if n := len(g.proofs); n == 0 || p.Start > g.proofs[n-1].Start {
			g.proofs = append(g.proofs, p)
		}
	}
	return g
}

// sources returns the commits that a fetch may have got its answer from.
func (g *groupOffset) sources(fetch *history.Op) ops {
	return filter(g.commits[positionOf(fetch)], func(c *history.Op) bool { return c.Start <= fetch.End })
}

func (g *groupOffset) showsDurable(fetch *history.Op) bool {
	sources := g.sources(fetch)
	return len(sources) > 0 && !slices.ContainsFunc(sources, func(c *history.Op) bool { return !succeeded(c) || c.End >= fetch.Start })
}

func (g *groupOffset) checkAnswer(v *resultBuilder, fetch *history.Op) {
	v.Judged++
	got := positionOf(fetch)
	sources := g.sources(fetch)
	proof := g.proofs[sort.Search(len(g.proofs), func(i int) bool { return g.proofs[i].End >= fetch.Start })-1]
	mayFollowProof := func(c *history.Op) bool { return !succeeded(c) || c.End >= proof.Start }
	switch {
	case len(sources) == 0:
		v.fail(ops{fetch}, "the group %q is at %v, which nobody had committed", fetch.Reference, got)
	case got != positionOf(proof) && !slices.ContainsFunc(sources, mayFollowProof):
		v.fail(ops{fetch, proof}, "the group %q fell back to %v, although %v was acknowledged", fetch.Reference, got, positionOf(proof))
	}
}
