package route

import (
	"slices"
	"sync"

	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/wire"
)

var batches = sync.Pool{New: func() any { return new(replication.Batch) }}

// batchBytesKept is the size of the largest batch that is kept for reuse.
const batchBytesKept = 4 << 20

// NewBatch copies the accepted entries of a frame into a pooled batch, in the layout of a chunk.
func NewBatch(frame *wire.Publish) *replication.Batch {
	b := EmptyBatch()
	subBatches, filtered := frame.AppendAccepted(&b.IDs, &b.Ends, &b.Data)
	if subBatches {
		fillRecords(b, frame)
	}
	if filtered {
		fillFilters(b, frame)
	}
	return b
}

// EmptyBatch returns a pooled batch, for a protocol that fills it without a Publish frame.
func EmptyBatch() *replication.Batch { return batches.Get().(*replication.Batch) }

// appendFrame appends the payload of a Publish frame with the simple entries of a batch.
func appendFrame(body []byte, b *replication.Batch) []byte {
	const perEntry = 8 + 2 // id and the filter's length
	size := wire.PublishOverhead + len(b.Data) + perEntry*len(b.IDs)
	version := uint16(1)
	for _, filter := range b.Filters {
		size += len(filter)
		version = 2
	}
	// The frame's size field lands on the last bytes of body, which are put back afterwards.
	at := len(body) - wire.SizeSize
	last := [wire.SizeSize]byte(body[at:])
	var frame wire.PublishBuilder
	frame.Begin(slices.Grow(body, size)[:at], version, 0)
	start := uint32(0)
	for i, end := range b.Ends {
		entry := wire.Entry{PublishingID: b.IDs[i], Raw: b.Data[start:end]}
		if b.Filters != nil {
			entry.Filter = b.Filters[i]
		}
		frame.AddEntry(&entry)
		start = end
	}
	body = frame.End()
	copy(body[at:], last[:])
	return body
}

// FreeBatch returns a batch to the pool.
func FreeBatch(b *replication.Batch) {
	if cap(b.Data) > batchBytesKept {
		return
	}
	*b = replication.Batch{IDs: b.IDs[:0], Data: b.Data[:0], Ends: b.Ends[:0]}
	batches.Put(b)
}

func fillRecords(b *replication.Batch, frame *wire.Publish) {
	entries := frame.Entries()
	for range frame.Accepted {
		entry, _ := entries.Next()
		b.Records = append(b.Records, entry.Records)
	}
}

// fillFilters copies all filter values with one allocation.
func fillFilters(b *replication.Batch, frame *wire.Publish) {
	size := 0
	for entries, i := frame.Entries(), 0; i < frame.Accepted; i++ {
		entry, _ := entries.Next()
		size += len(entry.Filter)
	}
	values := make([]byte, 0, size)
	entries := frame.Entries()
	for range frame.Accepted {
		entry, _ := entries.Next()
		from := len(values)
		values = append(values, entry.Filter...)
		b.Filters = append(b.Filters, values[from:len(values):len(values)])
	}
}
