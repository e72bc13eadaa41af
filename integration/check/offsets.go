package check

import (
	"cmp"
	"fmt"
	"slices"
	"sort"
	"time"

	"github.com/millrace/millrace/integration/history"
)

// A stored offset is a linearizable register while the stream keeps its leader. A change of the
// leader may restore any value that was current within a window before it (replication/PROTOCOL.md,
// F5). So every answer is compared with the last store that no change can have undone, and porcupine
// checks the stretches between the changes. Each store has a unique value.

const (
	// leaderWindow is the period of stores that the loss of only the leader may undo.
	leaderWindow = 50 * time.Millisecond
	// sampleAge bounds the age of a sample of a leader, and the time until all healthy nodes know it.
	sampleAge = time.Second
	// stretchMax bounds the queries in one search, whose memory grows with their square.
	stretchMax = 500
)

// singleWriters is V13.
func singleWriters(v *resultBuilder, s *stream) {
	storedOffsets(v, s, false)
	groupOffsets(v, s, false)
}

// severalWriters is V14.
func severalWriters(v *resultBuilder, s *stream) {
	storedOffsets(v, s, true)
	groupOffsets(v, s, true)
}

func hasSeveralClients(list ops) bool {
	return slices.ContainsFunc(list, func(op *history.Op) bool { return op.Client != list[0].Client })
}

func storedOffsets(v *resultBuilder, s *stream, several bool) {
	for _, stores := range groupBy(s.ops[history.Store], referenceOf) {
		if several != hasSeveralClients(stores) {
			continue
		}
		queries := filter(s.ops[history.Query], func(q *history.Op) bool { return succeeded(q) && q.Reference == stores[0].Reference })
		slices.SortStableFunc(queries, byStart)
		r := newRegister(s, stores, queries)
		var steady ops
		for _, q := range queries {
			if r.checkAnswer(v, q) && !r.changing(q.Start, q.End) {
				steady = append(steady, q)
			}
		}
		nextChange := func(q *history.Op) int {
			return slices.IndexFunc(r.changes, func(c change) bool { return c.to > q.End })
		}
		for _, leaderEpoch := range groupBy(steady, nextChange) {
			for stretch := range slices.Chunk(leaderEpoch, stretchMax) {
				r.checkStretch(v, stretch)
			}
		}
	}
}

// change is a period within which the leader changed at least once.
type change struct{ from, to, window time.Duration }

// leaderChanges finds the changes in the samples. A change begins with the faults around it, because
// the old leader may have been without followers since then.
func (s *stream) leaderChanges() (changes []change) {
	var last *history.Leader
	var announced time.Duration
	for _, l := range s.leaders {
		announced = max(announced, l.Window)
		if last != nil && l.Epoch > last.Epoch {
			c := change{from: last.At - sampleAge, to: l.At + sampleAge, window: tolerance * leaderWindow}
			causes := s.faults.during(c.from, l.At)
			// An election that had to wait for a majority may come just before the next fault.
			overdue := !s.hasMajority(s.faults.during(c.from-rejoinWithin/2, c.from), last.At)
			if len(causes.harming(last.Node)) > 0 && !overdue {
				c.from = l.At // the faults give a more exact time
			}
			for _, f := range causes {
				c.from = min(c.from, f.Start)
			}
			if !s.hasMajority(causes, last.At) {
				c.window = tolerance * announced
			}
			changes = append(changes, c)
		}
		if last == nil || l.Epoch >= last.Epoch {
			last = l
		}
	}
	return changes
}

// register is the history of one reference.
type register struct {
	faults  faults
	changes []change
	stores  map[uint64]*store // by value
	applied []*store          // those that a current leader has applied, in the order of done
}

// store is a StoreOffset. It has no reply, so only a query can show that it is done.
type store struct {
	*history.Op
	done  time.Duration // never, if no query shows it
	proof *history.Op   // that query
}

func newRegister(s *stream, stores, queries ops) *register {
	r := &register{faults: s.faults, changes: s.leaderChanges(), stores: map[uint64]*store{0: {Op: &history.Op{}, done: -1}}}
	latest := map[uint32]*store{} // by session
	for _, op := range stores {
		r.stores[op.Value] = &store{Op: op, done: never}
	}
	prove := func(w *store, q *history.Op) {
		if w != nil && q.End < w.done && q.End >= w.Start {
			w.done = q.End
			w.proof = q
		}
	}
	for _, op := range slices.SortedStableFunc(slices.Values(slices.Concat(stores, queries)), byStart) {
		if op.Kind == history.Store {
			latest[op.Session] = r.stores[op.Value]
			continue
		}
		prove(r.stores[op.Value], op)
		if w := latest[op.Session]; w != nil && r.undisturbed(w.Start, op.End) {
			prove(w, op) // a query does not overtake a store on its connection
		}
	}
	for _, op := range stores {
		if w := r.stores[op.Value]; w.proof != nil && !r.deposed(w.proof) {
			r.applied = append(r.applied, w)
		}
	}
	slices.SortStableFunc(r.applied, func(a, b *store) int { return cmp.Compare(a.done, b.done) })
	return r
}

func (r *register) changing(from, to time.Duration) bool {
	return slices.ContainsFunc(r.changes, func(c change) bool { return c.from <= to && c.to >= from })
}

// undisturbed reports whether a node had no reason to drop a store. A slow answer may have waited
// for a broken link.
func (r *register) undisturbed(from, to time.Duration) bool {
	return to-from < leaderWindow && !r.changing(from, to) && len(r.faults.during(from-2*sampleAge, to)) == 0
}

// deposed reports whether an answer may come from a leader that does not know of its successor (F3).
func (r *register) deposed(q *history.Op) bool {
	return slices.ContainsFunc(r.faults.during(q.Start-rejoinWithin, q.End).harming(q.Node), func(f *history.Fault) bool {
		return f.Effect == history.Impaired && r.changing(f.Start, q.End)
	})
}

// lastSafe returns the last store that was done before a query and that no change can have undone.
func (r *register) lastSafe(q *history.Op) *store {
	for before := q.Start; ; {
		n := sort.Search(len(r.applied), func(i int) bool { return r.applied[i].done >= before })
		if n == 0 {
			return nil
		}
		w := r.applied[n-1]
		i := slices.IndexFunc(r.changes, func(c change) bool { return c.from <= q.End && c.from-c.window <= w.done && w.proof.Start <= c.to })
		if i < 0 {
			return w
		}
		before = r.changes[i].from - r.changes[i].window
	}
}

// checkAnswer returns true if it has judged the answer and found it possible.
func (r *register) checkAnswer(v *resultBuilder, q *history.Op) bool {
	w := r.stores[q.Value]
	if w == nil || w.Start > q.End {
		v.fail(ops{q}, "the offset of %q is %d, which nobody had stored", q.Reference, q.Value)
		return false
	}
	if r.deposed(q) {
		return false
	}
	v.Judged++
	if safe := r.lastSafe(q); safe != nil && w.done < safe.Start {
		v.fail(ops{q, safe.Op, safe.proof}, "the offset of %q fell back to %d, although %d had replaced it before any window of loss", q.Reference, q.Value, safe.Value)
		return false
	}
	return true
}

// checkStretch checks queries that one leader has answered. The register may start with any earlier
// value that checkAnswer has accepted.
func (r *register) checkStretch(v *resultBuilder, queries ops) {
	from := queries[0].Start
	to := queries[len(queries)-1].End
	initial := []any{"an earlier value"}
	var steps []step
	added := map[*store]bool{}
	add := func(w *store) {
		if added[w] {
			return
		}
		added[w] = true
		if w.Start <= from {
			initial = append(initial, w.Value)
		}
		if w.done >= from {
			steps = append(steps, step{op: w.Op, from: w.Start, to: w.done, sets: w.Value, optional: w.Start <= from})
		}
	}
	for _, q := range queries {
		add(r.stores[q.Value])
		steps = append(steps, step{op: q, from: q.Start, to: q.End, needs: q.Value})
	}
	for _, w := range r.applied {
		if w.Start > from && w.done <= to {
			add(w)
		}
	}
	linearize(v, fmt.Sprintf("the offset of %q", queries[0].Reference), initial, steps)
}
