package archive

import (
	"bytes"
	"hash/crc32"

	"github.com/millrace/millrace/internal/fields"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file reads the chunks of a stream file from its middle, out of the caller's buffers.

const (
	// BeginBytes precede the first chunk of a stream file.
	BeginBytes = len(magic) + 4 + recordHeadBytes + 16 + crcBytes
	// HeadBytes at the start of a record tell its length.
	HeadBytes = recordHeadBytes
)

// RecordStart is the start of a record, with all that is needed to check it.
type RecordStart struct {
	Position int64
	crc      uint32
}

// Begin reads the BeginBytes of a stream file, and returns the start of its first chunk. Errors: *FormatError.
func Begin(start []byte) (source chunk.Incarnation, first chunk.Offset, _ RecordStart, _ error) {
	r, err := newReader(bytes.NewReader(start))
	if err != nil {
		return 0, 0, RecordStart{}, err
	}
	return r.source, r.digester.Next(), RecordStart{r.decoder.position, r.decoder.crc}, nil
}

// RecordBytes returns the whole length of the record that begins with head, which has HeadBytes. Errors: *FormatError.
func (p RecordStart) RecordBytes(head []byte) (int, error) {
	length := be.Uint32(head[1:])
	if length > payloadBytesMax {
		return 0, p.bad("the record is damaged: it claims too many bytes")
	}
	return recordHeadBytes + int(length) + crcBytes, nil
}

// Chunk checks a record of RecordBytes, and returns its chunk and the start of the next record. The chunk's data
// and filter alias the record. Errors: *FormatError.
func (p RecordStart) Chunk(record []byte) (c Chunk, next RecordStart, _ error) {
	end := len(record) - crcBytes
	next = RecordStart{p.Position + int64(len(record)), crc32.Update(p.crc, castagnoli, record[:end])}
	if next.crc != be.Uint32(record[end:]) {
		return c, p, p.bad("the record is damaged: its checksum is wrong")
	}
	f := fields.NewReader(record[recordHeadBytes:end])
	kind := record[0]
	if kind != kindChunk && kind != kindAfterGap && kind != kindThinned {
		return c, p, p.bad("the chunks end too early")
	}
	c = readChunk(&f, kind)
	if !f.Done() || c.Check() != nil {
		return c, p, p.bad("the record is malformed")
	}
	return c, next, nil
}

func (p RecordStart) bad(reason string) error { return &FormatError{p.Position, reason} }
