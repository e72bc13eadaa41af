package osiris

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"

	"github.com/millrace/millrace/segstore/chunk"
)

var (
	// ErrShort: the bytes end inside a chunk.
	ErrShort = errors.New("the chunk is incomplete")
	// ErrMalformed: the bytes are not a chunk, or they are damaged.
	ErrMalformed = errors.New("the chunk is damaged")
	// ErrNotConsecutive: a chunk does not begin where the previous one ended.
	ErrNotConsecutive = errors.New("the offsets are not consecutive")
)

const (
	// SegmentHeader starts every *.segment file: a magic and the version 1. Chunks follow it.
	SegmentHeader = "OSIL\x00\x00\x00\x01"
	// HeaderLength is the length of a chunk's header.
	HeaderLength = chunk.ClientHeaderLength
	// LengthMax bounds a chunk, so that a damaged header can't ask for any amount of memory.
	LengthMax = 1 << 30
)

// Chunk is one chunk of RabbitMQ's log. Its Data aliases the decoded bytes, and its Filter is nil.
// A tracking chunk has one entry and one record, so Next is right for every type.
type Chunk struct {
	chunk.Content
	Type     chunk.Type
	Filtered bool // some message has a filter value
	// Parts are the Content of a user chunk, split between its entries to sizes that Millrace can hold.
	// A Fold reads the messages only here, so the caller may move each part's Data.
	Parts []chunk.Content
	// Offsets and Sequences come from the trailer, or from the entry of a tracking chunk.
	Offsets   []Item
	Sequences []Item
	// Ahead holds those sequences of a snapshot that count the messages of the next chunk.
	Ahead []Item
}

// Item is a consumer's stored offset or a publisher's sequence.
type Item struct {
	Reference string
	Value     uint64
}

// header is the start of a chunk:
//
//	 0   1    2       4        8           16      24            32
//	+---+----+-------+--------+-----------+-------+-------------+
//	|50 |type|entries|records | timestamp | epoch | base offset |
//	+---+----+-------+--------+-----------+-------+-------------+
//	 32       36       40        44       45   48
//	+--------+--------+---------+--------+----+
//	| CRC-32 | data   | trailer | filter |  0 |
//	| of data| length | length  | length |    |
//	+--------+--------+---------+--------+----+
//
// In a file the filter, the data and the trailer follow. A subscription gets no filter.
type header struct {
	chunk.Header
	trailer, filter int
}

func decodeHeader(b []byte) (header, error) {
	if len(b) < HeaderLength {
		return header{}, fmt.Errorf("%w: %d of the header's %d bytes are there", ErrShort, len(b), HeaderLength)
	}
	h, err := chunk.DecodeClient(b)
	trailer := binary.BigEndian.Uint32(b[40:])
	switch {
	case err != nil || h.Type > chunk.Snapshot:
		return header{}, fmt.Errorf("%w: its header starts with %x", ErrMalformed, b[:2])
	case uint64(h.DataLength)+uint64(trailer) > LengthMax:
		return header{}, fmt.Errorf("%w: its header claims %d bytes of data and %d of trailer", ErrMalformed, h.DataLength, trailer)
	case h.Entries == 0 || h.BaseOffset > chunk.CopiedOffsetMax:
		return header{}, fmt.Errorf("%w: its header claims %d entries at offset %d", ErrMalformed, h.Entries, h.BaseOffset)
	}
	return header{h, int(trailer), int(b[44])}, nil
}

// StoredLength returns how many bytes of a file the chunk takes whose header starts b.
// Errors: ErrShort, ErrMalformed.
func StoredLength(b []byte) (int, error) {
	h, err := decodeHeader(b)
	if err != nil {
		return 0, err
	}
	return HeaderLength + h.filter + int(h.DataLength) + h.trailer, nil
}

// DecodeStored reads exactly one chunk of a *.segment file. Errors: ErrShort, ErrMalformed.
func DecodeStored(b []byte) (*Chunk, error) {
	h, err := decodeHeader(b)
	if err != nil {
		return nil, err
	}
	return h.decode(b[min(HeaderLength+h.filter, len(b)):])
}

// DecodeDelivered reads the chunk of a Deliver frame. A broker that ignores chunk_selector
// announces a trailer and does not send it, which gives ErrShort. The other error is ErrMalformed.
func DecodeDelivered(b []byte) (*Chunk, error) {
	h, err := decodeHeader(b)
	if err != nil {
		return nil, err
	}
	return h.decode(b[HeaderLength:])
}

// decode reads the data and the trailer.
func (h *header) decode(b []byte) (*Chunk, error) {
	bad := func(kind error, format string, args ...any) (*Chunk, error) {
		return nil, fmt.Errorf("%w: at offset %d, %s", kind, h.BaseOffset, fmt.Sprintf(format, args...))
	}
	switch want := int(h.DataLength) + h.trailer; {
	case len(b) < want:
		return bad(ErrShort, "%d of %d bytes of data and trailer are there", len(b), want)
	case len(b) > want:
		return bad(ErrMalformed, "%d bytes follow the trailer", len(b)-want)
	}
	data := b[:h.DataLength:h.DataLength]
	trailer := b[h.DataLength:]
	if crc32.ChecksumIEEE(data) != h.DataCRC {
		return bad(ErrMalformed, "the data does not match its checksum")
	}
	if h.ValidateEntries(data) != nil {
		return bad(ErrMalformed, "the data is not %d entries with %d messages", h.Entries, h.Records)
	}
	c := &Chunk{Type: h.Type, Filtered: h.filter > 0, Content: chunk.Content{
		BaseOffset: h.BaseOffset, Timestamp: h.Timestamp, Entries: h.Entries, Records: h.Records, Data: data,
	}}
	if h.Type == chunk.User {
		c.Parts = split(c.Content)
	} else {
		entry, _ := chunk.ParseEntry(data)
		if h.Records != 1 || entry.SubBatch || !c.readItems(entry.Body, h.Type == chunk.Snapshot) {
			return bad(ErrMalformed, "the %s does not decode", h.Type)
		}
	}
	if !c.readItems(trailer, false) {
		return bad(ErrMalformed, "the trailer does not decode")
	}
	return c, nil
}

func split(rest chunk.Content) (parts []chunk.Content) {
	for len(rest.Data) > 0 {
		var part chunk.Content
		part, rest = rest.CutToFit()
		parts = append(parts, part)
	}
	return parts
}

// These are the kinds of items.
const (
	kindSequence = iota
	kindOffset
	kindTimestamp // RabbitMQ's stream protocol never stores one
)

// readItems reads a run of items, and reports whether it is well-formed:
//
//	+------+--------+-----------+--------------+-----------+
//	| kind | length | reference | chunk id u64 | value u64 |
//	+------+--------+-----------+--------------+-----------+
//
// Only a sequence in a snapshot has the chunk id. RabbitMQ takes a snapshot after it has counted
// the next chunk's messages, and such a sequence has the snapshot's own offset as its chunk id.
func (c *Chunk) readItems(b []byte, snapshot bool) bool {
	for len(b) > 0 {
		if len(b) < 2 || b[0] > kindTimestamp {
			return false
		}
		kind := b[0]
		numbers := 2 + int(b[1])
		end := numbers + 8
		hasID := snapshot && kind == kindSequence
		if hasID {
			end += 8
		}
		if len(b) < end {
			return false
		}
		item := Item{string(b[2:numbers]), binary.BigEndian.Uint64(b[end-8:])}
		switch {
		case item.Reference == "" || kind == kindTimestamp: // no client can ask for it
		case kind == kindOffset:
			c.Offsets = append(c.Offsets, item)
		case hasID && binary.BigEndian.Uint64(b[numbers:]) >= uint64(c.BaseOffset):
			c.Ahead = append(c.Ahead, item)
		default:
			c.Sequences = append(c.Sequences, item)
		}
		b = b[end:]
	}
	return true
}
