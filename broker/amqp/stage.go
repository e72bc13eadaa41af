package amqp

import (
	"encoding/binary"
	"slices"

	"github.com/millrace/millrace/broker/route"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire/convert"
)

// stage holds the converted messages of a connection until its next flush, each of them once. The
// flush copies them for one stream at a time. So neither the stage's memory nor the size of a batch
// depends on how many streams a message reaches.
type stage struct {
	all      *replication.Batch // nil while the stage is empty
	receipts []receipt          // one for each message
	filters  []byte             // the memory of all.Filters; batches share it, so it is never reused
}

// span names the messages of a stage from first up to end.
type span struct{ first, end int32 }

const (
	// The memory charged for a span and for a staged message, in addition to the message's bytes.
	spanBytes, stagedBytes = 8, 40
	// itemsKept is the capacity of the largest list of spans or receipts that is kept after a flush.
	itemsKept = 32
)

func emptied[T any](list []T) []T {
	if cap(list) > itemsKept {
		return nil
	}
	clear(list)
	return list[:0]
}

// add converts a message, and returns its index.
func (s *stage) add(to receipt, m *incoming, body, filter []byte) int32 {
	if s.all == nil {
		s.all = route.EmptyBatch()
	}
	b := s.all
	const sizeLength = 4 // of a simple entry
	start := len(b.Data)
	b.Data = convert.Append(append(b.Data, 0, 0, 0, 0), m.exchange, m.key, &m.properties, body)
	binary.BigEndian.PutUint32(b.Data[start:], uint32(len(b.Data)-start-sizeLength))
	if len(filter) > 0 || b.Filters != nil {
		s.filters = append(s.filters, filter...)
		b.Filters = append(b.Filters, make([][]byte, len(b.IDs)-len(b.Filters))...)
		b.Filters = append(b.Filters, s.filters[len(s.filters)-len(filter):])
	}
	b.IDs = append(b.IDs, uint64(len(b.IDs)))
	b.Ends = append(b.Ends, uint32(len(b.Data)))
	s.receipts = append(s.receipts, to)
	return int32(len(b.IDs) - 1)
}

func (s *stage) bytes() int {
	if s.all == nil {
		return 0
	}
	return len(s.all.Data) + len(s.filters) + stagedBytes*len(s.receipts)
}

// batchOf returns a batch with some of the messages. If the last batch before a reset has all of them,
// it takes the stage's memory without a copy.
func (s *stage) batchOf(spans []span, last bool) *pendingBatch {
	p := new(pendingBatch)
	if last && spans[0] == (span{0, int32(len(s.receipts))}) {
		p.batch = s.all
		s.all = nil
	} else {
		p.batch = s.copyOf(spans)
	}
	p.batch.Sink = p
	for _, run := range spans {
		for _, to := range s.receipts[run.first:run.end] {
			p.receipts = to.appendTo(p.receipts)
			if to.channel == nil {
				p.untold++
			}
		}
	}
	return p
}

func (s *stage) copyOf(spans []span) *replication.Batch {
	b := route.EmptyBatch()
	for _, run := range spans {
		from := uint32(0)
		if run.first > 0 {
			from = s.all.Ends[run.first-1]
		}
		for _, end := range s.all.Ends[run.first:run.end] {
			b.IDs = append(b.IDs, uint64(len(b.IDs)))
			b.Ends = append(b.Ends, uint32(len(b.Data))+end-from)
		}
		b.Data = append(b.Data, s.all.Data[from:s.all.Ends[run.end-1]]...)
		if s.all.Filters != nil {
			b.Filters = append(b.Filters, s.all.Filters[run.first:run.end]...)
		}
	}
	if !slices.ContainsFunc(b.Filters, func(filter []byte) bool { return len(filter) > 0 }) {
		b.Filters = nil
	}
	return b
}

func (s *stage) reset() {
	if s.all != nil {
		route.FreeBatch(s.all)
	}
	*s = stage{receipts: emptied(s.receipts)}
}
