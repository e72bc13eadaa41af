package amqp

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/millrace/millrace/segstore/chunk"
)

// TestWindow_agreesWithAList settles at random. Tags and offsets have holes.
func TestWindow_agreesWithAList(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	var w window
	var open []delivery
	var tag uint64
	var doneEnd chunk.Offset
	for range 20_000 {
		if random.IntN(2) == 0 {
			tag += 1 + random.Uint64N(2)
			w.add(tag, chunk.Offset(3*tag))
			open = append(open, delivery{tag: tag, offset: chunk.Offset(3 * tag)})
			continue
		}
		s := settlement{tag: tag - random.Uint64N(min(tag, 12)+1), multiple: random.IntN(50) == 0, requeue: random.IntN(4) == 0}
		before := len(open)
		open = slices.DeleteFunc(open, func(d delivery) bool {
			covered := d.tag == s.tag || s.multiple && (d.tag < s.tag || s.tag == 0)
			if covered && !s.requeue {
				doneEnd = max(doneEnd, d.offset+1)
			}
			return covered
		})
		resumeAt := doneEnd
		if len(open) > 0 {
			resumeAt = min(doneEnd, open[0].offset)
		}
		if count := w.settle(s); count != before-len(open) || w.resumeAt() != resumeAt || w.list.Len() > 2*len(open) {
			t.Fatalf("%+v settled %d and resumes at %d with %d kept; want %d, %d and at most %d",
				s, count, w.resumeAt(), w.list.Len(), before-len(open), resumeAt, 2*len(open))
		}
	}
}
