package manifest

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// history applies the records of a random log to a state, and keeps the log's true epoch table.
type history struct {
	t      *testing.T
	seed   uint64
	random *rand.Rand
	state  State
	tail   chunk.LSN
	lines  []EpochLine // the true table
	active []EpochLine // the lines in the active segment's summary
}

// After every record, a rewrite gives the same state. After every step, the epoch table is true.
func TestState_randomHistories(t *testing.T) {
	for seed := range uint64(1000) {
		h := &history{t: t, seed: seed, random: rand.New(rand.NewPCG(seed, 0)), state: NewState(testIncarnation)}
		steps := []func(){h.elect, h.elect, h.gap, h.gap, h.seal, h.seal, h.seal, h.unit, h.merge, h.retain, h.truncate, h.reset}
		h.elect()
		for range 60 {
			steps[h.random.IntN(len(steps))]()
			got := slices.Clone(h.state.Lines)
			for _, l := range h.active {
				if !slices.Contains(got, l) {
					got = append(got, l)
				}
			}
			if !slices.Equal(got, h.lines) {
				t.Fatalf("seed %d: lines %v, want %v", seed, got, h.lines)
			}
		}
	}
}

func (h *history) apply(r Record) {
	if err := h.state.Apply(&r); err != nil {
		h.t.Fatalf("seed %d: %v", h.seed, err)
	}
	again, err := Fold(testIncarnation, h.state.Records())
	if err != nil || !sameState(&again, &h.state) || again.UnitStart != h.state.UnitStart {
		h.t.Fatalf("seed %d: rewrite after a %s record: %v\n got %+v\nwant %+v", h.seed, r.Kind, err, again, h.state)
	}
}

func (h *history) lineAt(lsn chunk.LSN) (line EpochLine) {
	for _, l := range h.lines {
		if l.LSN <= lsn {
			line = l
		}
	}
	return line
}

func (h *history) activeStart() chunk.LSN {
	lsn, _, _, _ := h.state.End()
	return lsn
}

func (h *history) beginEpoch() EpochLine {
	line := EpochLine{Epoch: h.lineAt(h.tail).Epoch + 1, LSN: h.tail + 1 + chunk.LSN(h.random.IntN(2))}
	h.lines = append(h.lines, line)
	h.tail = line.LSN + chunk.LSN(h.random.IntN(2))
	return line
}

func (h *history) elect() { h.active = append(h.active, h.beginEpoch()) }

func (h *history) gap() {
	line := h.beginEpoch()
	for _, l := range append(slices.Clone(h.active), line) {
		h.apply(Record{Kind: KindLine, Line: l})
	}
	if h.random.IntN(2) == 0 { // The summaries of older releases lack the line.
		h.active = append(h.active, line)
	}
}

func (h *history) seal() {
	h.tail++
	first := h.activeStart()
	h.apply(sealedRecord(Summary{
		FirstLSN: first, LastLSN: h.tail, FirstEpoch: h.lineAt(first).Epoch, LastEpoch: h.lineAt(h.tail).Epoch,
		Lines: h.active, UnitStart: h.state.UnitStart == first,
	}))
	h.active = nil
}

func (h *history) unit() { h.apply(Record{Kind: KindUnit, LSN: h.activeStart()}) }

func (h *history) merge() {
	if len(h.state.Segments) < 2 {
		return
	}
	old := h.state.Segments[h.random.IntN(len(h.state.Segments)-1):][:2]
	if !old[1].UnitStart {
		h.apply(Record{Kind: KindReplaced, Old: []Name{old[0].Name(), old[1].Name()}, Summary: Replacing(old, old[0].Generation+1)})
	}
}

func (h *history) retain() {
	if len(h.state.Segments) == 0 {
		return
	}
	last := h.state.Segments[h.random.IntN(len(h.state.Segments))].LastLSN
	line := h.lineAt(last)
	h.apply(Record{Kind: KindStart, Start: Start{LSN: last + 1, Line: line}})
	h.lines = slices.DeleteFunc(h.lines, func(l EpochLine) bool { return l.LSN < line.LSN })
}

func (h *history) truncate() {
	h.tail -= chunk.LSN(h.random.IntN(int(h.tail + 2 - h.state.Start.LSN)))
	for _, s := range h.state.Segments {
		if s.LastLSN >= h.tail {
			h.active = slices.Clone(s.Lines)
			break
		}
	}
	above := func(l EpochLine) bool { return l.LSN > h.tail }
	h.lines = slices.DeleteFunc(h.lines, above)
	h.active = slices.DeleteFunc(h.active, above)
	h.apply(Record{Kind: KindTruncate, LSN: h.tail})
	h.apply(Record{Kind: KindTruncateDone, LSN: h.tail})
}

// reset may go to an epoch below the log's own, whose chunks were never committed.
func (h *history) reset() {
	h.tail += 3
	line := EpochLine{Epoch: chunk.Epoch(1 + h.random.IntN(10)), LSN: h.tail - 1}
	h.apply(Record{Kind: KindStart, Start: Start{LSN: h.tail + 1, Line: line}})
	h.lines = []EpochLine{line}
	h.active = nil
}
