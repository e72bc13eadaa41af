package kafka

import (
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
)

// A Fetch inside an offset gap gets the first record after it, and most clients go on from there. But Spark with
// maxOffsetsPerTrigger plans each batch as a range of offsets. It drops that record, and tries the next range. Crossing
// a gap in such steps takes years, and shows no error.

// gapStepsMin is how many rising offsets in a row count as a stall. A person who seeks by hand rarely makes as many.
const gapStepsMin = 3

// gapWalk follows the offsets at which a connection begins to read inside a partition's gaps.
type gapWalk struct {
	last  chunk.Offset
	steps int
}

// step returns the walk after a new start, which is zero outside the gaps. A gap's own first offset is outside, because
// every reader gets there.
func (w gapWalk) step(gaps chunk.Holes, offset chunk.Offset) gapWalk {
	switch inside := offset > 0 && gaps.Between(offset-1, offset+1) == 2; {
	case !inside:
		return gapWalk{}
	case offset > w.last:
		return gapWalk{last: offset, steps: w.steps + 1}
	case offset < w.last:
		return gapWalk{last: offset, steps: 1}
	}
	return w
}

// checkWalk is called for each new reader.
func (rs *readers) checkWalk(p topicPartition, stream *catalog.Stream, offset chunk.Offset) {
	walk := rs.walks[p].step(stream.Gaps, offset)
	if walk.steps == 0 {
		delete(rs.walks, p)
		return
	}
	rs.walks[p] = walk
	if walk.steps >= gapStepsMin {
		reportStalledInGap(rs.client, stream, offset)
	}
}
