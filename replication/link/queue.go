package link

import (
	"github.com/millrace/millrace/internal/ring"
	"github.com/millrace/millrace/segstore/chunk"
)

// queue holds the frames that wait for a connection's writer. Each stream has its own FIFO
// queue, a line, so a stream without flow-control credit blocks no other, and small messages
// overtake other streams' chunks.
//
//	line A  ack                  ─▶ urgent ─┐
//	line B  chunk chunk commit   ─▶ bulk   ─┼─▶ batch ─▶ writer
//	line C  chunk (no credit)       waits   ┘
//
// A stream's queue is in the urgent ring if its first item costs nothing, in the bulk ring
// if that is a chunk and the line has credit, else in none.
type queue struct {
	window              int
	lineBytes, lineSize int // bounds of a line
	bytesMax            int
	lines               map[chunk.Incarnation]*streamQueue
	free                []*streamQueue
	plain               streamQueue // requests and responses
	urgent, bulk        ring.Queue[*streamQueue]
	bytes               int            // in all lines and in the batch being written
	down                []*streamQueue // dropped lines, whose streams may send again when the queue is half empty
}

// streamQueue is one stream's items, in order.
type streamQueue struct {
	stream chunk.Incarnation
	items  ring.Queue[item]
	bytes  int
	credit int  // bytes that may still be sent; one frame may overdraw it
	ready  bool // in a ring
	down   bool // the line was dropped and accepts no frames
}

// item is a frame that waits.
type item struct {
	header     [headerSpace]byte // length and fields
	size       int               // bytes used in header, or 0 if large holds the frame
	large      []byte
	head, data []byte // the payload
	held       Held
	cost       int // the credit that the frame uses
}

func (i *item) bytes() int { return i.size + len(i.large) + len(i.head) + len(i.data) }

// freeLines bounds the lines that are kept for reuse, and freeLineItems the memory of each.
const freeLines, freeLineItems = 1024, 16

func (q *queue) init(c *Config) {
	q.window = c.WindowBytes
	q.bytesMax = c.QueueBytes
	q.lineBytes = c.StreamQueueBytes
	q.lineSize = c.StreamQueueFrames
	q.lines = map[chunk.Incarnation]*streamQueue{}
}

// push queues a frame; false if its stream had to be dropped.
func (q *queue) push(f *Frame) bool {
	l := q.line(f.Stream)
	if l.down {
		return true // StreamDown was already reported
	}
	cost := f.Credit()
	full := l.items.Len() >= q.lineSize || cost > 0 && l.items.Len() > 0 && (l.bytes+cost > q.lineBytes || q.bytes+cost > q.bytesMax)
	if full {
		q.dropLine(l)
		return false
	}
	it := l.items.Extend()
	fields, err := appendFrame(it.header[:0], f)
	if err != nil {
		l.items.PopLast()
		q.dropLine(l)
		return false
	}
	it.size = len(fields)
	it.cost = cost
	if len(fields) > headerSpace || len(f.Pending) > 0 {
		it.large = append(fields[:len(fields):len(fields)], f.Pending...)
		it.size = 0
	}
	it.head = f.Head
	it.data = f.Data
	it.held = f.Held
	if f.Held != nil {
		f.Held.Retain()
	}
	l.bytes += it.bytes()
	q.bytes += it.bytes()
	q.place(l)
	return true
}

func (q *queue) line(s chunk.Incarnation) *streamQueue {
	l := q.lines[s]
	if l != nil {
		return l
	}
	if n := len(q.free); n > 0 {
		l = q.free[n-1]
		q.free = q.free[:n-1]
	} else {
		l = &streamQueue{}
	}
	l.stream = s
	l.credit = q.window
	q.lines[s] = l
	return l
}

// pushPlain queues a request or response with its body. held may be nil.
func (q *queue) pushPlain(c *control, body []byte, held Held) {
	it := q.plain.items.Extend()
	it.size = len(appendControl(it.header[:0], c))
	it.data = body
	it.held = held
	if held != nil {
		held.Retain()
	}
	q.plain.bytes += it.bytes()
	q.bytes += it.bytes()
	q.place(&q.plain)
}

// place puts a line into the ring that its first item belongs to.
func (q *queue) place(l *streamQueue) {
	if l.ready || l.items.Len() == 0 {
		return
	}
	switch first := l.items.At(0); {
	case first.cost == 0:
		q.urgent.Push(l)
	case l.credit > 0:
		q.bulk.Push(l)
	default:
		return
	}
	l.ready = true
}

// These bound a batch, which is the unit of writing.
const (
	batchBytes = 256 << 10
	batchItems = 256
	// urgentRun is how many messages go before a chunk gets its turn.
	urgentRun = 64
)

// batch moves the next frames to be written into b.
func (q *queue) batch(b []item) []item {
	bytes := 0
	for run := 0; bytes < batchBytes && len(b) < batchItems; {
		from := &q.urgent
		if from.Len() == 0 || run >= urgentRun && q.bulk.Len() > 0 {
			from = &q.bulk
			run = 0
		}
		if from.Len() == 0 {
			break
		}
		l := from.Pop()
		l.ready = false
		b = append(b, l.items.Pop())
		it := &b[len(b)-1]
		bytes += it.bytes()
		l.bytes -= it.bytes()
		l.credit -= it.cost
		q.place(l)
		q.retire(l)
		run++
	}
	return b
}

// done subtracts a written batch from the queue's size. It returns the dropped streams that
// may send again.
func (q *queue) done(b []item) (up []chunk.Incarnation) {
	for i := range b {
		q.bytes -= b[i].bytes()
	}
	if len(q.down) == 0 || q.bytes > q.bytesMax/2 {
		return nil
	}
	for _, l := range q.down {
		l.down = false
		up = append(up, l.stream)
		q.retire(l)
	}
	q.down = q.down[:0]
	return up
}

// credited returns n bytes of credit to a stream. It returns false if the stream has not
// spent that much.
func (q *queue) credited(s chunk.Incarnation, n int) bool {
	l := q.lines[s]
	if l == nil || l.credit+n > q.window {
		return false
	}
	l.credit += n
	q.place(l)
	q.retire(l)
	return true
}

// retire forgets a line that is empty and has all its credit.
func (q *queue) retire(l *streamQueue) {
	if l == &q.plain || l.items.Len() > 0 || l.down || l.credit != q.window {
		return
	}
	delete(q.lines, l.stream)
	if len(q.free) < freeLines {
		if l.items.Cap() > freeLineItems {
			l.items.Release()
		}
		q.free = append(q.free, l)
	}
}

func (q *queue) dropLine(l *streamQueue) {
	l.down = true
	q.down = append(q.down, l)
	q.clear(l)
}

func (q *queue) clear(l *streamQueue) {
	for l.items.Len() > 0 {
		it := l.items.Pop()
		q.bytes -= it.bytes()
		if it.held != nil {
			it.held.Release()
		}
	}
	l.bytes = 0
	if l.ready {
		q.urgent.DeleteFunc(func(o *streamQueue) bool { return o == l })
		q.bulk.DeleteFunc(func(o *streamQueue) bool { return o == l })
		l.ready = false
	}
}

// drop forgets everything that waits.
func (q *queue) drop() {
	for _, l := range q.lines {
		q.clear(l)
	}
	q.clear(&q.plain)
	q.lines = map[chunk.Incarnation]*streamQueue{}
	q.free = nil
	q.down = nil
}
