package amqp

import (
	"sort"

	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// delivery is a message that was sent to a consumer.
type delivery struct {
	tag     uint64
	offset  chunk.Offset
	settled bool
}

const (
	// deliveryBytes is the memory charged for an unsettled delivery.
	deliveryBytes = 24
	// windowKept is the largest queue that a consumer keeps while it is empty.
	windowKept = 64
)

// settlement is a basic.ack, basic.nack or basic.reject.
type settlement struct {
	tag      uint64
	multiple bool // it covers all earlier tags too; with tag 0, all tags
	requeue  bool
}

// window holds the unsettled deliveries of one consumer.
type window struct {
	// list rises by tag and by offset. Its first delivery is unsettled, and so is at least half of it.
	list      ring.Queue[delivery]
	unsettled int
	sentEnd   chunk.Offset // the offset after the last delivery
	doneEnd   chunk.Offset // the offset after the last delivery that was settled without requeue, or the last skipped chunk
	// requeued holds the stored offset back. Later requeues gather in the second pin, so that a steady
	// flow of them does not keep the first one in place for ever.
	requeued [2]pin
	// redelivers means that a requeued message must come again, so no later ack lifts its pin.
	redelivers bool
	// scan has the messages that the filter has skipped before its first match. They don't move doneEnd,
	// because the filter may be mistyped.
	scan tracking.Scan

	first    chunk.Offset // the messages below it are deleted, and hold nothing back
	holdFrom chunk.Offset // all deliveries from first up to here are settled
}

// pin is the lowest of some requeued offsets. The zero pin stands for none.
type pin struct {
	offset chunk.Offset
	until  chunk.Offset // sentEnd at the last of the requeues; finishing a delivery from there on lifts the pin
}

func (w *window) add(tag uint64, offset chunk.Offset) {
	w.list.Push(delivery{tag: tag, offset: offset})
	w.unsettled++
	w.sentEnd = offset + 1
}

// find returns the index of the first delivery whose tag is not below tag, and whether that is the
// unsettled delivery with the tag.
func (w *window) find(tag uint64) (at int, found bool) {
	if w.list.Len() > 0 && w.list.At(0).tag < tag { // most clients settle in order
		at = sort.Search(w.list.Len(), func(i int) bool { return w.list.At(i).tag >= tag })
	}
	return at, at < w.list.Len() && w.list.At(at).tag == tag && !w.list.At(at).settled
}

// settle returns how many deliveries a settlement has settled.
func (w *window) settle(s settlement) (count int) {
	from, found := w.find(s.tag)
	to := from
	if found {
		to++
	}
	if s.multiple {
		from = 0
		if s.tag == 0 {
			to = w.list.Len()
		}
	}
	for i := from; i < to; i++ {
		if d := w.list.At(i); !d.settled {
			d.settled = true
			count++
			if s.requeue {
				w.requeue(d.offset)
			} else {
				w.finish(d.offset)
			}
		}
	}
	w.unsettled -= count
	for w.list.Len() > 0 && w.list.At(0).settled {
		w.list.Pop()
	}
	if w.list.Len() > 2*w.unsettled {
		w.list.DeleteFunc(func(d delivery) bool { return d.settled })
	}
	if w.list.Len() == 0 && w.list.Cap() > windowKept {
		w.list.Release()
	}
	return count
}

func (w *window) requeue(offset chunk.Offset) {
	p := &w.requeued[0]
	if p.until != 0 && p.until != w.sentEnd {
		p = &w.requeued[1]
	}
	if p.until != 0 {
		offset = min(offset, p.offset)
	}
	*p = pin{offset, w.sentEnd}
}

// awaitsRedelivery reports whether the consumer must start again to get a message that it has requeued.
func (w *window) awaitsRedelivery() bool { return w.redelivers && w.requeued[0].until != 0 }

// skip passes the messages up to end, which the consumer's filter has left out. It never saw those
// below unseenEnd. skip lifts no pin.
func (w *window) skip(unseenEnd, end chunk.Offset) {
	if w.sentEnd == 0 {
		w.scan = tracking.Scan{From: max(w.scan.From, unseenEnd), To: end}
	} else {
		w.doneEnd = max(w.doneEnd, end)
	}
}

// expire notes where the stream begins. The client may still settle the deliveries before that.
func (w *window) expire(first chunk.Offset) {
	w.first = max(w.first, first)
	w.holdFrom = max(w.holdFrom, first)
}

func (w *window) finish(offset chunk.Offset) {
	w.doneEnd = max(w.doneEnd, offset+1)
	for !w.redelivers && w.requeued[0].until != 0 && offset >= w.requeued[0].until {
		w.requeued = [2]pin{w.requeued[1]}
	}
}

// resumeAt returns where the consumer should go on after a restart, or 0 if it has passed no message.
// Libraries requeue their prefetched messages when they shut down, so it stays before those. It passes
// them only if the consumer goes on, and finishes a message that was sent after the requeue.
func (w *window) resumeAt() chunk.Offset { return w.holdBack(w.doneEnd) }

// holdBack lowers an offset to the first delivery that is unsettled or requeued, and not deleted.
func (w *window) holdBack(at chunk.Offset) chunk.Offset {
	if offset, ok := w.oldestRetained(); ok {
		at = min(at, offset)
	}
	for _, p := range w.requeued {
		if p.until > w.first {
			at = min(at, max(p.offset, w.first))
		}
	}
	return at
}

// oldestRetained returns the first unsettled delivery whose message is not deleted.
func (w *window) oldestRetained() (_ chunk.Offset, ok bool) {
	at := 0
	if w.list.Len() > 0 && w.list.At(0).offset < w.holdFrom {
		at = sort.Search(w.list.Len(), func(i int) bool { return w.list.At(i).offset >= w.holdFrom })
	}
	for ; at < w.list.Len(); at++ {
		d := w.list.At(at)
		if !d.settled {
			return d.offset, true
		}
		w.holdFrom = d.offset + 1
	}
	return 0, false
}
