package kafka

import (
	"encoding/binary"
	"math"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Cutter writes a batch's records anew, as batches that are light enough for a packed entry.
type Cutter struct {
	whole   *Batch
	records reader
	next    int // the index of the first record that no piece has
}

// Cut returns a Cutter of the batch's uncompressed records.
func (b *Batch) Cut(records []byte) Cutter { return Cutter{whole: b, records: reader{data: records}} }

// Done reports whether the pieces have all records.
func (c *Cutter) Done() bool { return c.next == c.whole.Count }

// BytesCut returns how much of the records the pieces have so far.
func (c *Cutter) BytesCut() int { return c.records.at }

// PieceBytesMax returns the most space that a piece of those records takes. A record's time may take up to nine bytes
// more, because it counts from another base.
func (b *Batch) PieceBytesMax(records []byte) int {
	return headBytes + min(len(records)+binary.MaxVarintLen64*b.Count, chunk.PackedWeightMax)
}

// Next writes the next piece into space[:0]. It is uncompressed, has no other attribute, and lacks its checksum. It has
// the sequences that its records had.
//
// ok is false if a record is malformed, or too heavy by itself. Survey checks the rest.
func (c *Cutter) Next(space []byte) (piece Batch, ok bool) {
	piece = Batch{ProducerID: c.whole.ProducerID, ProducerEpoch: c.whole.ProducerEpoch, Sequence: c.whole.Sequence}
	if piece.ProducerID != noProducer {
		piece.Sequence = int32((int64(piece.Sequence) + int64(c.next)) & math.MaxInt32)
	}
	data := append(space[:0], c.whole.sent[:headBytes]...)
	var r record
	for ; !c.Done(); c.next++ {
		start := c.records.at
		if !c.records.record(&r) || r.offsetDelta != int64(c.next) {
			return Batch{}, false
		}
		millis := c.whole.baseMillis + r.timeDelta
		if piece.Count == 0 {
			piece.baseMillis = millis
		}
		r.timeDelta = millis - piece.baseMillis
		r.offsetDelta = int64(piece.Count)
		length := r.length()
		if chunk.PackedWeight(len(data)-headBytes+numberBytes(int64(length))+length, piece.Count+1) > chunk.PackedWeightMax {
			c.records.at = start
			break
		}
		data = r.appendTo(data, length)
		piece.Count++
	}
	be := binary.BigEndian
	be.PutUint16(data[attributesAt:], 0)
	be.PutUint32(data[lastDeltaAt:], uint32(piece.Count-1))
	be.PutUint64(data[baseTimeAt:], uint64(piece.baseMillis))
	be.PutUint32(data[sequenceAt:], uint32(piece.Sequence))
	be.PutUint32(data[countAt:], uint32(piece.Count))
	piece.sent = data
	piece.Records = data[headBytes:]
	leftOver := c.Done() && len(c.records.rest()) > 0
	return piece, piece.Count > 0 && !leftOver
}

// length returns the record's size without its length.
func (r *record) length() int {
	field := func(b []byte) int { return numberBytes(int64(len(b))) + len(b) } // null takes one byte, as 0 does
	return 1 + numberBytes(r.timeDelta) + numberBytes(r.offsetDelta) + field(r.key) + field(r.value) + len(r.headers)
}

func (r *record) appendTo(dst []byte, length int) []byte {
	dst = append(appendNumber(dst, length), 0)
	dst = binary.AppendVarint(binary.AppendVarint(dst, r.timeDelta), r.offsetDelta)
	return append(appendBytes(appendBytes(dst, r.key), r.value), r.headers...)
}

// AppendCompressed appends a piece as a packed entry. s must be its Survey, and compress must append its Records in the codec.
func (b *Batch) AppendCompressed(data []byte, s *Survey, codec chunk.Compression, compress func(dst []byte) []byte) []byte {
	start := len(data)
	data = compress(append(data, b.sent[:headBytes]...))
	entry := data[start:]
	be := binary.BigEndian
	be.PutUint32(entry[lengthAt:], uint32(len(entry)-leaderEpochAt))
	be.PutUint16(entry[attributesAt:], uint16(codec))
	be.PutUint64(entry[maxTimeAt:], uint64(s.maxMillis))
	putChecksum(entry)
	chunk.PutPackedHead(entry, codec, b.Count, s.unpackedBytes)
	return data
}
