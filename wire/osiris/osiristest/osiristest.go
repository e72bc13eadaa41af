// Package osiristest encodes chunks as RabbitMQ does, for tests that run without it.
package osiristest

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

var be = binary.BigEndian

// Chunk describes a chunk to encode. A tracking chunk has Items and no Entries.
type Chunk struct {
	Type      chunk.Type
	Offset    chunk.Offset
	Timestamp chunk.Timestamp
	Entries   [][]byte // each made by chunk.AppendSimple or chunk.AppendSubBatch
	Items     [][]byte
	Filter    []byte
}

// Messages returns one entry for each text.
func Messages(texts ...string) (entries [][]byte) {
	for _, text := range texts {
		entries = append(entries, chunk.AppendSimple(nil, []byte(text)))
	}
	return entries
}

// Sequence returns the item of a publisher in a trailer.
func Sequence(reference string, sequence uint64) []byte { return item(0, reference, sequence) }

// SnapshotSequence returns the item of a publisher in a snapshot.
func SnapshotSequence(reference string, chunkID chunk.Offset, sequence uint64) []byte {
	return be.AppendUint64(item(0, reference, uint64(chunkID)), sequence)
}

// Offset returns the item of a stored offset.
func Offset(reference string, offset uint64) []byte { return item(1, reference, offset) }

func item(kind byte, reference string, value uint64) []byte {
	return be.AppendUint64(append([]byte{kind, byte(len(reference))}, reference...), value)
}

// Stored returns the chunk as a file holds it.
func (c Chunk) Stored() []byte { return c.encode(c.Filter) }

// Delivered returns the chunk as a subscription with chunk_selector=all gets it.
func (c Chunk) Delivered() []byte { return c.encode(nil) }

// Records returns how many offsets the chunk takes.
func (c Chunk) Records() (records uint32) {
	for _, raw := range c.Entries {
		e, _ := chunk.ParseEntry(raw)
		records += e.Records
	}
	return max(records, 1)
}

func (c Chunk) encode(filter []byte) []byte {
	data := slices.Concat(c.Entries...)
	trailer := slices.Concat(c.Items...)
	if c.Type != chunk.User {
		data = chunk.AppendSimple(nil, trailer)
		trailer = nil
	}
	b := be.AppendUint16([]byte{0x50, byte(c.Type)}, uint16(max(len(c.Entries), 1)))
	b = be.AppendUint64(be.AppendUint32(b, c.Records()), uint64(c.Timestamp))
	b = be.AppendUint64(be.AppendUint64(b, 1), uint64(c.Offset))
	b = be.AppendUint32(be.AppendUint32(b, crc32.ChecksumIEEE(data)), uint32(len(data)))
	b = append(be.AppendUint32(b, uint32(len(trailer))), byte(len(c.Filter)), 0, 0, 0)
	return slices.Concat(b, filter, data, trailer)
}
