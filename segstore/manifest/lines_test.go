package manifest

import (
	"slices"
	"testing"
)

// An older release's summary lacks the lines of epochs that began in gaps. A rewritten MANIFEST must
// keep such lines in any mix with the summaries' own.
func TestRecords_keepLinesOfGaps(t *testing.T) {
	lines := []EpochLine{{Epoch: 1, LSN: 1}, {Epoch: 2, LSN: 4}, {Epoch: 3, LSN: 7}, {Epoch: 4, LSN: 11}, {Epoch: 5, LSN: 14}, {Epoch: 6, LSN: 17}}
	for inCompacted := range 1 << len(lines) {
		s := NewState(1)
		s.Lines = lines
		s.Segments = []Summary{{FirstLSN: 1, LastLSN: 10, FirstEpoch: 1, LastEpoch: 3}, {FirstLSN: 11, LastLSN: 20, FirstEpoch: 4, LastEpoch: 6}}
		for i, l := range lines {
			if inCompacted>>i&1 == 0 {
				s.Segments[i/3].Lines = append(s.Segments[i/3].Lines, l)
			}
		}
		if again, err := Fold(1, s.Records()); err != nil || !slices.Equal(again.Lines, lines) {
			t.Fatalf("gaps %06b: lines %v, %v", inCompacted, again.Lines, err)
		}
	}
}

// An older release forgot a gap's line when retention reached the active segment. After a restart,
// it took the first chunk after the gap for the epoch's beginning.
func TestFold_keepsTheFirstLineOfAnEpoch(t *testing.T) {
	first, inCompacted, late := EpochLine{Epoch: 1, LSN: 1}, EpochLine{Epoch: 2, LSN: 13}, EpochLine{Epoch: 2, LSN: 16}
	s := fold(t,
		sealedRecord(Summary{FirstLSN: 1, LastLSN: 10, FirstEpoch: 1, LastEpoch: 1, Lines: []EpochLine{first}}),
		Record{Kind: KindLine, Line: inCompacted},
		Record{Kind: KindStart, Start: Start{LSN: 11, Line: first}},
		Record{Kind: KindLine, Line: late},
		sealedRecord(Summary{FirstLSN: 11, LastLSN: 20, FirstEpoch: 1, LastEpoch: 2, Lines: []EpochLine{late}}),
	)
	again := fold(t, s.Records()...)
	if want := []EpochLine{first, inCompacted}; !slices.Equal(s.Lines, want) || !slices.Equal(again.Lines, want) {
		t.Errorf("lines %v, after a rewrite %v, want %v", s.Lines, again.Lines, want)
	}
}

// A reset drops the line of an uncommitted epoch, even if the new start is in an older epoch.
func TestFold_resetDropsNewerEpochs(t *testing.T) {
	start := Start{LSN: 20, Line: EpochLine{Epoch: 1, LSN: 1}}
	s := fold(t,
		sealedRecord(Summary{FirstLSN: 1, LastLSN: 10, FirstEpoch: 1, LastEpoch: 2, Lines: []EpochLine{start.Line, {Epoch: 2, LSN: 8}}}),
		Record{Kind: KindStart, Start: start},
	)
	if !slices.Equal(s.Lines, []EpochLine{start.Line}) {
		t.Errorf("lines %v", s.Lines)
	}
}
