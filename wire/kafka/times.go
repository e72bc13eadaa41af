package kafka

import (
	"encoding/binary"

	"github.com/millrace/millrace/segstore/chunk"
)

// appendTimeBit is set in the attributes of a batch whose records all have the batch's highest time.
const appendTimeBit = 0x08

// TimeOf returns the timestamp that Builder.Add gives a message's record.
func TimeOf(message []byte, storedMillis int64) int64 {
	var m stored
	m.read(message)
	if m.millis == noTime {
		return storedMillis
	}
	return m.millis
}

// HighestTimeOf returns the highest timestamp of a packed entry's records, from its head.
func HighestTimeOf(e *chunk.Entry) int64 { return int64(binary.BigEndian.Uint64(e.Raw[maxTimeAt:])) }

// StampPacked gives the time of storing to the batch that AddPacked or AddUnpacked has just appended at start, if
// b.AppendTime is set. As on Kafka, the records keep their producer's times, which consumers then ignore.
func (b *Builder) StampPacked(start int, storedMillis int64) {
	if !b.AppendTime {
		return
	}
	batch := b.Buf[start:]
	batch[attributesAt+1] |= appendTimeBit
	binary.BigEndian.PutUint64(batch[maxTimeAt:], uint64(storedMillis))
	putChecksum(batch)
}
