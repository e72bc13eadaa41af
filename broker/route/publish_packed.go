package route

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/wire"
)

// packedRecordsMax bounds the records of a batch, whose ids take memory. The Kafka port refuses one that would not fit a
// frame as messages, and each of those takes more than 16 bytes.
const packedRecordsMax = wire.FrameMaxCeiling / 16

// appendPublishPacked returns the body of methodPublishPacked.
func appendPublishPacked(publisher uint64, b *replication.Batch) []byte {
	const headBytes, lengthBytes = 8 + 8 + 1 + 4, 2
	size := headBytes + len(b.Data)
	for _, value := range b.Filters {
		size += lengthBytes + len(value)
	}
	body := appendFlag(appendU64(make([]byte, 0, size), publisher, b.IDs[0]), b.Idempotent)
	body = binary.BigEndian.AppendUint32(body, uint32(len(b.Filters)))
	for _, value := range b.Filters {
		body = append(binary.BigEndian.AppendUint16(body, uint16(len(value))), value...)
	}
	return append(body, b.Data...)
}

// decodePublishPacked checks the entries' heads. The other node has checked their records, and doing that
// again would mean decompressing them twice.
func decodePublishPacked(body []byte) (publisher uint64, _ *replication.Batch, _ error) {
	r := fields.NewReader(body)
	publisher = r.U64()
	firstID := r.U64()
	idempotent := flagOf(&r)
	count := r.U32()
	var filters [][]byte
	for ; count > 0 && len(filters) < packedRecordsMax && !r.Failed(); count-- {
		filters = append(filters, bytes.Clone(r.Bytes(int(r.U16()))))
	}
	data := r.Rest()
	b := EmptyBatch()
	var records uint64
	b.Ends, records = appendPackedEnds(b.Ends, data)
	if r.Failed() || count > 0 || records == 0 || records > packedRecordsMax || firstID > math.MaxUint64-records {
		FreeBatch(b)
		return 0, nil, errMalformedRequest
	}
	b.Packed = true
	b.Idempotent = idempotent
	b.Data = append(b.Data, data...)
	b.Filters = filters
	for i := range records {
		b.IDs = append(b.IDs, firstID+i)
	}
	return publisher, b, nil
}

// appendPackedEnds also counts the entries' records. It returns 0 unless data consists of packed entries.
func appendPackedEnds(ends []uint32, data []byte) (_ []uint32, records uint64) {
	for at := 0; at < len(data); {
		entry, err := chunk.ParsePacked(data[at:])
		if err != nil {
			return ends, 0
		}
		at += len(entry.Raw)
		ends = append(ends, uint32(at))
		records += uint64(entry.Records)
	}
	return ends, records
}
