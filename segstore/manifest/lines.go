package manifest

import (
	"slices"
	"sort"

	"github.com/millrace/millrace/segstore/chunk"
)

// LineAt returns the line of the epoch that holds an LSN, or a zero line if there is none. A
// line is an entry of the epoch table, and says where a leader epoch begins.
func LineAt(lines []EpochLine, lsn chunk.LSN) EpochLine {
	if n := CountLines(lines, lsn); n > 0 {
		return lines[n-1]
	}
	return EpochLine{}
}

// CountLines returns how many of the ascending lines begin at or below an LSN.
func CountLines(lines []EpochLine, lsn chunk.LSN) int {
	return sort.Search(len(lines), func(i int) bool { return lines[i].LSN > lsn })
}

// EstimateLine completes a table that may have lost the lines of a compacted range: chunks that the leader
// had compacted away before this replica got them. The compacted range runs from the LSN after+1 to
// end.LSN, and lies at offset. If the table has an epoch below end.Epoch there, the result begins
// end.Epoch as early in the compacted range as the known lines allow.
//
// The estimate must not be late. A late line extends the previous epoch, so a follower would
// keep uncommitted chunks of that epoch and take them for committed (rule C2 in
// replication/PROTOCOL.md). An early line only asks the follower to give up control chunks
// that compaction has already dropped elsewhere.
func EstimateLine(lines []EpochLine, after chunk.LSN, end chunk.Tail, offset chunk.Offset) []EpochLine {
	known := LineAt(lines, end.LSN)
	line := EpochLine{Epoch: end.Epoch, LSN: max(after, known.LSN) + 1, Offset: offset}
	if known.Epoch >= end.Epoch || line.LSN > end.LSN {
		return lines
	}
	lines = slices.DeleteFunc(slices.Clone(lines), func(late EpochLine) bool { return late.Epoch == end.Epoch })
	return slices.Insert(lines, CountLines(lines, end.LSN), line)
}
