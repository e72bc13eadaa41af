package route

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
)

// appendPublishPacked returns the body of methodPublishPacked.
func appendPublishPacked(publisher uint64, b *replication.Batch) []byte {
	const headBytes, lengthBytes = 8 + 8 + 1 + 4, 2
	size := headBytes + len(b.Data)
	for _, value := range b.Filters {
		size += lengthBytes + len(value)
	}
	var idempotent byte
	if b.Idempotent {
		idempotent = 1
	}
	body := append(appendU64(make([]byte, 0, size), publisher, b.IDs[0]), idempotent)
	body = binary.BigEndian.AppendUint32(body, uint32(len(b.Filters)))
	for _, value := range b.Filters {
		body = append(binary.BigEndian.AppendUint16(body, uint16(len(value))), value...)
	}
	return append(body, b.Data...)
}

// decodePublishPacked checks the entry's head. The other node has checked its records, and doing that
// again would mean decompressing them twice.
func decodePublishPacked(body []byte) (publisher uint64, _ *replication.Batch, _ error) {
	r := fields.NewReader(body)
	publisher = r.U64()
	firstID := r.U64()
	idempotent := r.U8()
	count := r.U32()
	var filters [][]byte
	for ; count > 0 && len(filters) < chunk.EntriesMax && !r.Failed(); count-- {
		filters = append(filters, bytes.Clone(r.Bytes(int(r.U16()))))
	}
	data := r.Rest()
	entry, err := chunk.ParsePacked(data)
	if r.Failed() || err != nil || count > 0 || idempotent > 1 || len(entry.Raw) != len(data) || firstID > math.MaxUint64-uint64(entry.Records) {
		return 0, nil, errMalformedRequest
	}
	b := EmptyBatch()
	b.Packed = true
	b.Idempotent = idempotent == 1
	b.Data = append(b.Data, data...)
	b.Ends = append(b.Ends, uint32(len(data)))
	b.Filters = filters
	for i := range uint64(entry.Records) {
		b.IDs = append(b.IDs, firstID+i)
	}
	return publisher, b, nil
}
