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
	var requeued []pin // after which no newer delivery was finished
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
			if covered && s.requeue {
				requeued = append(requeued, pin{d.offset, w.sentEnd})
			}
			return covered
		})
		requeued = slices.DeleteFunc(requeued, func(p pin) bool { return doneEnd > p.until })
		resumeAt := doneEnd
		if len(open) > 0 {
			resumeAt = min(doneEnd, open[0].offset)
		}
		for _, p := range requeued {
			resumeAt = min(resumeAt, p.offset)
		}
		count := w.settle(s)
		// The window may stay behind, because it joins requeues. It must not while there is none.
		if count != before-len(open) || w.resumeAt() > resumeAt || len(requeued) == 0 && w.resumeAt() != resumeAt || w.list.Len() > 2*len(open) {
			t.Fatalf("%+v settled %d and resumes at %d with %d kept; want %d, %d and at most %d",
				s, count, w.resumeAt(), w.list.Len(), before-len(open), resumeAt, 2*len(open))
		}
	}
}

func TestWindow_steadyRequeuesLetTheOffsetMove(t *testing.T) {
	const prefetch, messages = 10, 1000
	var w window
	for tag := uint64(1); tag <= messages; tag++ {
		w.add(tag, chunk.Offset(tag))
		if tag >= prefetch {
			w.settle(settlement{tag: tag - prefetch + 1, requeue: tag%3 == 0})
		}
	}
	if at := w.resumeAt(); at < messages-4*prefetch {
		t.Errorf("the consumer resumes at %d of %d", at, messages)
	}
}

// The writer may be in a turn when the requeue comes.
func TestWindow_aLaterDeliveryDoesNotPreventRedelivery(t *testing.T) {
	w := window{redelivers: true}
	w.add(1, 7)
	w.settle(settlement{tag: 1, requeue: true})
	w.add(2, 8)
	w.settle(settlement{tag: 2})
	if at := w.resumeAt(); at != 7 {
		t.Errorf("the consumer resumes at %d", at)
	}
}
