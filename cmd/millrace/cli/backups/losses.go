package backups

import (
	"fmt"

	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/segstore/chunk"
)

// losses counts the offsets that an export could not read. They lie from firstLost to lastLost.
type losses struct {
	lost                uint64
	firstLost, lastLost chunk.Offset
}

func (l *losses) lose(from, to chunk.Offset) {
	if l.lost == 0 {
		l.firstLost = from
	}
	l.lost += uint64(to - from)
	l.lastLost = to - 1
}

func (l *losses) lostText() string {
	return fmt.Sprintf("%s from %d to %d", output.Plural(l.lost, "offset"), l.firstLost, l.lastLost)
}

// leaderLacks says what an export from the leader lacks, or returns "". It follows the words "read from".
func (l *losses) leaderLacks() string {
	if l.lost == 0 {
		return ""
	}
	return "tiered messages without those that were accepted as lost: " + l.lostText()
}
