package tracking

import (
	"math"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// A consumer that has read everything keeps its offset after retention has emptied the stream.
func TestSnapshot_expiresOnlyOffsetsThatMissedAMessage(t *testing.T) {
	for _, row := range []struct {
		stored, first chunk.Offset
		left          int
	}{{8, 10, 0}, {9, 10, 1}, {10, 10, 1}, {0, 0, 1}, {0, 1, 1}, {0, 2, 0}, {math.MaxUint64, 10, 1}} {
		l := newTestLog(t, Caps{})
		l.store("app", row.stored)
		l.delta()
		l.now += 2 * GraceDefault
		l.snapshot(row.first, GraceDefault, 0)
		if left := l.state.Stats().Offsets; left != row.left {
			t.Errorf("%+v: %d offsets are left", row, left)
		}
	}
}
