package wal

import (
	"encoding/binary"

	"github.com/millrace/millrace/segstore/chunk"
)

// Kind says what a record stands for.
type Kind uint8

const (
	// Rotted replaces a record that was damaged while the node ran, when records are written
	// back to their stream's files. The stream's files still have its content, and only lack a
	// sync.
	Rotted Kind = iota
	// Bytes holds chunks at a position of a segment file.
	Bytes
	// FirstBytes is like Bytes, for a file whose name is not durable yet.
	FirstBytes
	// Create stands for a new stream's folder, MANIFEST and state in the journal.
	Create
	// void cancels all earlier records of its stream.
	void
)

// Record is a change to one stream's files.
type Record struct {
	Kind   Kind
	Stream chunk.Incarnation
	// Segment is the first LSN of the file, and Position the place of Data in it.
	Segment  chunk.LSN
	Position int64
	// Last is the last chunk in Data. In a Create record it is the epoch that the new replica
	// has promised.
	Last uint64
	// Data holds whole chunks, or the name of a new folder.
	Data []byte
	// Doubtful means that damage may hide a later record that cancels this one. It is not stored.
	Doubtful bool
}

const (
	// DataBytesMax bounds a record's data. Larger writes gain little from sharing a sync, and
	// would be written twice.
	DataBytesMax = 32 << 10
	// batchBytesMax bounds one write, and so the memory that reading the log takes.
	batchBytesMax = 1 << 20

	magic            = 0xD34D5701 // D3 'M' 'W', version 1
	fileHeadLength   = 16
	batchHeadLength  = 24
	recordHeadLength = 41
	recordBytesMax   = recordHeadLength + DataBytesMax
)

var be = binary.BigEndian

// sum is the checksum of bytes at a position of a file. The salt is new for each use of the file,
// so neither old bytes nor a message's body pass for a record.
func sum(salt uint64, at int64, b []byte) uint32 {
	return chunk.CRC(chunk.Incarnation(salt+uint64(at)), b)
}

// appendFileHead appends: magic u32 | salt u64 | CRC u32.
func appendFileHead(dst []byte, salt uint64) []byte {
	start := len(dst)
	dst = be.AppendUint64(be.AppendUint32(dst, magic), salt)
	return be.AppendUint32(dst, sum(0, 0, dst[start:]))
}

func decodeFileHead(b []byte) (salt uint64, ok bool) {
	if len(b) < fileHeadLength || be.Uint32(b) != magic || be.Uint32(b[12:]) != sum(0, 0, b[:12]) {
		return 0, false
	}
	return be.Uint64(b[4:]), true
}

// putBatchHead fills the first bytes of a batch: salt u64 | number u64 | length u32 | CRC u32.
func putBatchHead(batch []byte, salt uint64, at int64, number uint64) {
	be.PutUint64(batch, salt)
	be.PutUint64(batch[8:], number)
	be.PutUint32(batch[16:], uint32(len(batch)))
	be.PutUint32(batch[20:], sum(salt, at, batch[:20]))
}

// decodeBatchHead returns the batch's number, and its length with the head.
func decodeBatchHead(b []byte, salt uint64, at int64) (number uint64, length int, ok bool) {
	if len(b) < batchHeadLength || be.Uint64(b) != salt || be.Uint32(b[20:]) != sum(salt, at, b[:20]) {
		return 0, 0, false
	}
	n := be.Uint32(b[16:])
	return be.Uint64(b[8:]), int(n), n >= batchHeadLength && n <= batchBytesMax
}

func (r *Record) length() int { return recordHeadLength + len(r.Data) }

// appendRecord appends: CRC u32 | length u32 | kind u8 | stream u64 | segment u64 | position u64 |
// last u64 | data.
func appendRecord(dst []byte, salt uint64, at int64, r *Record) []byte {
	start := len(dst)
	dst = be.AppendUint32(append(dst, 0, 0, 0, 0), uint32(r.length()))
	dst = be.AppendUint64(append(dst, byte(r.Kind)), uint64(r.Stream))
	dst = be.AppendUint64(dst, uint64(r.Segment))
	dst = be.AppendUint64(dst, uint64(r.Position))
	dst = append(be.AppendUint64(dst, r.Last), r.Data...)
	be.PutUint32(dst[start:], sum(salt, at, dst[start+4:]))
	return dst
}

// decodeRecord reads the record that b starts with. Its Data aliases b.
func decodeRecord(b []byte, salt uint64, at int64) (r Record, ok bool) {
	if len(b) < recordHeadLength {
		return r, false
	}
	n := be.Uint32(b[4:])
	if n < recordHeadLength || uint64(n) > uint64(len(b)) || be.Uint32(b) != sum(salt, at, b[4:n]) {
		return r, false
	}
	r = Record{
		Kind: Kind(b[8]), Stream: chunk.Incarnation(be.Uint64(b[9:])), Segment: chunk.LSN(be.Uint64(b[17:])),
		Position: int64(be.Uint64(b[25:])), Last: be.Uint64(b[33:]), Data: b[recordHeadLength:n],
	}
	return r, r.Kind >= Bytes && r.Kind <= void && r.Position >= 0
}
