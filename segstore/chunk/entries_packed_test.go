package chunk

import (
	"bytes"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
)

// packedEntry has a valid head, and no batch behind it.
func packedEntry(c Compression, records, unpacked, bodyBytes int) []byte {
	e := make([]byte, packedBodyAt+bodyBytes)
	binary.BigEndian.PutUint32(e[packedLengthAt:], uint32(len(e)-packedUnpackedAt))
	binary.BigEndian.PutUint32(e[packedCountAt:], uint32(records))
	PutPackedHead(e, c, records, unpacked)
	return e
}

func TestParsePacked(t *testing.T) {
	good := packedEntry(CompressionZstd, 10, 500, 20)
	edited := func(at int, b byte) []byte {
		e := bytes.Clone(good)
		e[at] = b
		return e
	}
	for name, row := range map[string]struct {
		entry []byte
		want  error
	}{
		"valid":                      {good, nil},
		"the heaviest":               {packedEntry(CompressionGzip, 1, PackedWeightMax-recordWeight, 20), nil},
		"heavier":                    {packedEntry(CompressionGzip, 1, PackedWeightMax-recordWeight+1, 20), ErrEntries},
		"heavy by its records":       {packedEntry(CompressionGzip, 43000, 43000*7, 20), ErrEntries},
		"a size of 4 GiB":            {edited(packedUnpackedAt, 0xff), ErrEntries},
		"four billion records":       {edited(packedRecordsAt, 0xff), ErrEntries},
		"no records":                 {packedEntry(CompressionGzip, 0, 500, 20), ErrEntries},
		"fewer offsets than records": {edited(packedRecordsAt+3, 9), ErrEntries},
		"uncompressed, wrong size":   {packedEntry(CompressionNone, 1, 21, 20), ErrEntries},
		"an unknown codec":           {packedEntry(CompressionUser, 10, 500, 20), ErrReserved},
		"a reserved byte":            {edited(2, 1), ErrReserved},
		"a reserved bit":             {edited(0, good[0]|2), ErrReserved},
		"a simple entry":             {AppendSimple(nil, make([]byte, 100)), ErrReserved},
		"cut off":                    {good[:len(good)-1], ErrShort},
		"cut in its head":            {good[:20], ErrShort},
		"shorter than a batch":       {edited(packedLengthAt+3, 10), ErrShort},
	} {
		if e, err := ParsePacked(row.entry); !errors.Is(err, row.want) || err == nil && (!e.Packed || len(e.Raw) != len(row.entry)) {
			t.Errorf("%s: got %v, want %v", name, err, row.want)
		}
	}
}

// Clients, sub-batches and the import from RabbitMQ all go through these.
func TestPacked_onlyAFlaggedChunkMayHoldOne(t *testing.T) {
	entry := packedEntry(CompressionZstd, 1, 500, 20)
	h := Header{Type: User, Entries: 1, Records: 1}
	if _, err := ParseEntry(entry); !errors.Is(err, ErrReserved) {
		t.Errorf("ParseEntry: %v", err)
	}
	if err := Messages(entry, 1, func([]byte) {}); !errors.Is(err, ErrEntries) {
		t.Errorf("in a sub-batch: %v", err)
	}
	if err := h.ValidateEntries(entry); !errors.Is(err, ErrEntries) {
		t.Errorf("without the flag: %v", err)
	}
	h.Flags = FlagPacked
	if err := h.ValidateEntries(entry); err != nil {
		t.Errorf("with the flag: %v", err)
	}
}

// Content.Check and the Builder keep the same rules.
func TestPacked_whatSharesAChunk(t *testing.T) {
	third := packedEntry(CompressionZstd, 1, DataLengthTarget/3, 20)
	small := packedEntry(CompressionZstd, 10, 500, 20)
	simple := AppendSimple(nil, nil)
	subBatch := AppendSubBatch(nil, CompressionGzip, 2, 10, []byte("x"))
	for name, row := range map[string]struct {
		entries [][]byte
		fits    bool
	}{
		"the heaviest alone":        {[][]byte{packedEntry(CompressionZstd, 1, PackedWeightMax-recordWeight, 20)}, true},
		"two thirds by weight":      {[][]byte{third, simple, third}, true},
		"three thirds by weight":    {[][]byte{third, third, third}, false},
		"a message behind those":    {[][]byte{third, third, AppendSimple(nil, make([]byte, DataLengthTarget/3))}, false},
		"longer than it weighs":     {[][]byte{third, packedEntry(CompressionZstd, 1, 10, DataLengthTarget*3/4)}, false},
		"behind a sub-batch":        {[][]byte{simple, subBatch, small}, false},
		"before a sub-batch":        {[][]byte{small, subBatch}, false},
		"all that 16 bits count":    {append(slices.Repeat([][]byte{simple}, EntriesMax-10), small), true},
		"more records":              {append(slices.Repeat([][]byte{simple}, EntriesMax-9), small), false},
		"more records, by messages": {append([][]byte{small}, slices.Repeat([][]byte{simple}, EntriesMax-9)...), false},
	} {
		c := Content{Entries: uint16(len(row.entries)), Data: slices.Concat(row.entries...)}
		var b Builder
		fits := true
		for _, raw := range row.entries {
			e, err := ParsePacked(raw)
			if err != nil {
				e, _ = ParseEntry(raw)
			}
			c.Records += e.Records
			switch {
			case e.Packed && b.FitsPacked(&e):
				b.AppendPacked(&e)
			case !e.SubBatch && b.Fits(len(raw), 1):
				b.AppendRun(raw, 1, 1)
			case e.SubBatch && !e.Packed && !b.Packed():
				b.AppendShared(raw, 1, e.Records)
			default:
				fits = false
			}
		}
		if err := c.Check(); fits != row.fits || (err == nil) != row.fits {
			t.Errorf("%s: the builder takes it: %t; Check: %v", name, fits, err)
		}
		if !row.fits {
			continue
		}
		if _, _, h := b.Finish(&Meta{LSN: 1, Epoch: 1}); h.Flags != FlagPacked || !c.Packed() || !c.Extended() || c.Shared() {
			t.Errorf("%s: flags %x, packed %t, extended %t, shared %t", name, h.Flags, c.Packed(), c.Extended(), c.Shared())
		}
	}
}
