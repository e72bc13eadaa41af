package manifest

import (
	"slices"
	"testing"
)

// No summary holds the line of an epoch that began in a gap. A rewritten MANIFEST must keep such
// lines in any mix with the summaries' own.
func TestRecords_keepLinesOfGaps(t *testing.T) {
	lines := []EpochLine{{Epoch: 1, LSN: 1}, {Epoch: 2, LSN: 4}, {Epoch: 3, LSN: 7}, {Epoch: 4, LSN: 11}, {Epoch: 5, LSN: 14}, {Epoch: 6, LSN: 17}}
	for inGap := range 1 << len(lines) {
		s := NewState(1)
		s.Lines = lines
		s.Segments = []Summary{{FirstLSN: 1, LastLSN: 10, FirstEpoch: 1, LastEpoch: 3}, {FirstLSN: 11, LastLSN: 20, FirstEpoch: 4, LastEpoch: 6}}
		for i, l := range lines {
			if inGap>>i&1 == 0 {
				s.Segments[i/3].Lines = append(s.Segments[i/3].Lines, l)
			}
		}
		if again, err := Fold(1, s.Records()); err != nil || !slices.Equal(again.Lines, lines) {
			t.Fatalf("gaps %06b: lines %v, %v", inGap, again.Lines, err)
		}
	}
}
