package wire

import (
	"encoding/binary"
	"math"
	"slices"
)

// SubBatchUncompressedMax is the most that a sub-batch may declare to be when it
// is decompressed, in bytes.
const SubBatchUncompressedMax = 64 << 20

// CompressionMax is the highest compression code of a sub-batch: 0 none,
// 1 gzip, 2 snappy, 3 LZ4, 4 zstd.
const CompressionMax = 4

const (
	idSize             = 8
	subBatchHeaderSize = 11
	subBatchBit        = 0x80
	subBatchReserved   = 0x0f
)

// Publish is a frame of messages. It refers to the payload that it was decoded
// from, and is valid as long as that. Nothing is copied and nothing is
// allocated: the frame is checked as a whole when it is decoded, and Entries
// then walks over it.
type Publish struct {
	Version     uint16 // 1, or 2: with filter values
	PublisherID uint8
	Count       int // entries in the frame, whatever its count says
	// Accepted is how many entries, from the first on, may be stored. The first
	// one after them is a sub-batch that breaks a rule; it and all that follow
	// are refused by PublishError 17, so that a sequence has no hole.
	Accepted int
	// Records is the number of records in the accepted entries.
	Records int

	entries []byte
}

func (*Publish) Key() Key              { return KeyPublish }
func (p *Publish) wireVersion() uint16 { return p.Version }

// DecodePublish decodes a Publish without an allocation. It ignores the frame's count, which
// the .NET client gets wrong when a filter function throws. A frame that ends within an entry,
// or that holds a sub-batch in version 2, is malformed as a whole.
func DecodePublish(payload []byte) (Publish, error) {
	var p Publish
	c, err := beginDecode(payload, KeyPublish)
	if err != nil {
		return p, err
	}
	p.fields(&c)
	if err := c.finish(KeyPublish); err != nil {
		return Publish{}, err
	}
	return p, nil
}

func (p *Publish) fields(c *codec) {
	c.u8("publisher id", &p.PublisherID)
	count := uint32(p.Count)
	c.u32("entries", &count)
	if c.mode == writing {
		c.out = append(c.out, p.entries...)
		return
	}
	p.Version = c.version
	p.entries = c.take("", c.remaining())
	if c.err == nil {
		p.check(c)
	}
}

// check walks over the entries once, and counts them. They must fill the frame.
func (p *Publish) check(c *codec) {
	count := 0
	accepted := 0
	records := 0
	for rest := p.entries; len(rest) > 0; count++ {
		raw, end, err := bounds(rest, c.version == 2)
		if err != nil {
			c.array = "entries"
			c.index = count
			c.fail("", err)
			return
		}
		switch {
		case accepted < count:
		case rest[raw]&subBatchBit == 0:
			accepted++
			records++
		case sizesFit(rest[raw:end]):
			accepted++
			records += int(subBatchRecords(rest[raw:]))
		}
		rest = rest[end:]
	}
	p.Count = count
	p.Accepted = accepted
	p.Records = records
}

// bounds finds the first entry in b: its chunk form is b[raw:end]. The error
// says why there is none.
func bounds(b []byte, filtered bool) (raw, end int, err error) {
	raw = idSize
	if filtered {
		if raw, err = filterEnd(b); err != nil {
			return 0, 0, err
		}
	}
	if len(b) < raw+4 {
		return 0, 0, ErrTruncated
	}
	size := uint64(binary.BigEndian.Uint32(b[raw:])) + 4
	if b[raw]&subBatchBit != 0 {
		switch {
		case filtered:
			return 0, 0, ErrSubBatch
		case len(b) < raw+subBatchHeaderSize:
			return 0, 0, ErrTruncated
		}
		size = uint64(binary.BigEndian.Uint32(b[raw+7:])) + subBatchHeaderSize
	}
	if size > uint64(len(b)-raw) {
		return 0, 0, ErrTruncated
	}
	return raw, raw + int(size), nil
}

// filterEnd returns where the filter value of b's first entry ends.
func filterEnd(b []byte) (int, error) {
	const start = idSize + 2
	if len(b) < start {
		return 0, ErrTruncated
	}
	n := binary.BigEndian.Uint16(b[idSize:])
	switch {
	case n == math.MaxUint16:
		return start, nil
	case n > StringMax:
		return 0, ErrNegativeLength
	case int(n) > len(b)-start:
		return 0, ErrTruncated
	}
	return start + int(n), nil
}

func subBatchRecords(raw []byte) uint16 { return binary.BigEndian.Uint16(raw[1:]) }

// sizesFit tells whether a sub-batch keeps the size rules, and has none of the
// reserved bits, which no chunk may hold.
func sizesFit(raw []byte) bool {
	compression := raw[0] &^ subBatchBit >> 4
	records := uint32(subBatchRecords(raw))
	uncompressed := binary.BigEndian.Uint32(raw[3:])
	switch {
	case raw[0]&subBatchReserved != 0,
		uncompressed > SubBatchUncompressedMax, records == 0, records*4 > uncompressed,
		compression > CompressionMax,
		len(raw) == subBatchHeaderSize && compression != 0:
		return false
	}
	return true
}

// Entry is one message, or one sub-batch, of a Publish. Filter and Raw refer
// to the frame.
type Entry struct {
	PublishingID uint64
	// Filter is the filter value; empty for none.
	Filter []byte
	// Raw is the entry as a chunk holds it: u32 size and message, or the
	// sub-batch header and its data.
	Raw []byte
	// Records is 1 for a message, the declared number for a sub-batch.
	Records uint32
}

// SubBatch tells whether the entry is a sub-batch.
func (e *Entry) SubBatch() bool { return e.Raw[0]&subBatchBit != 0 }

// Entries begins an iteration, from the first entry to the last:
//
//	entries := p.Entries()
//	for e, ok := entries.Next(); ok; e, ok = entries.Next() { … }
func (p *Publish) Entries() Entries { return Entries{rest: p.entries, filtered: p.Version == 2} }

// AppendAccepted appends the Raw bytes of each accepted entry to data, its publishing id to
// ids, and the resulting length of data to ends. It is faster than a loop over Entries. It
// also reports whether any of them is a sub-batch, and whether any has a filter value.
func (p *Publish) AppendAccepted(ids *[]uint64, ends *[]uint32, data *[]byte) (subBatches, filters bool) {
	// Local slices stay in registers.
	newIDs := slices.Grow(*ids, p.Accepted)
	newEnds := slices.Grow(*ends, p.Accepted)
	newData := *data
	rest := p.entries
	if p.Accepted == p.Count && p.Version != 2 { // otherwise the frame may be far larger than its data
		newData = slices.Grow(newData, len(rest)-p.Count*idSize)
	}
	for range p.Accepted {
		raw, end, _ := bounds(rest, p.Version == 2) // check found no fault
		subBatches = subBatches || rest[raw]&subBatchBit != 0
		filters = filters || raw > idSize+2
		newIDs = append(newIDs, binary.BigEndian.Uint64(rest))
		newData = append(newData, rest[raw:end]...)
		newEnds = append(newEnds, uint32(len(newData)))
		rest = rest[end:]
	}
	*ids = newIDs
	*ends = newEnds
	*data = newData
	return subBatches, filters
}

// DeleteAccepted removes the accepted entries for which unwanted returns true, and asks in their order. p must be the
// decoded form of payload. It changes both in place, and returns the shortened payload.
func (p *Publish) DeleteAccepted(payload []byte, unwanted func(Entry) bool) []byte {
	entriesAt := len(payload) - len(p.entries)
	kept := payload[:entriesAt]
	entries := p.Entries()
	for range p.Accepted {
		before := entries.rest
		if e, _ := entries.Next(); unwanted(e) {
			p.Count--
			p.Accepted--
			p.Records -= int(e.Records)
		} else {
			kept = append(kept, before[:len(before)-len(entries.rest)]...)
		}
	}
	kept = append(kept, entries.rest...)
	binary.BigEndian.PutUint32(kept[entriesAt-4:], uint32(p.Count))
	p.entries = kept[entriesAt:]
	return kept
}

// Entries iterates over the entries of a Publish.
type Entries struct {
	rest     []byte
	filtered bool
}

// Next returns the next entry, and false after the last.
func (s *Entries) Next() (e Entry, ok bool) {
	b := s.rest
	raw, end, err := bounds(b, s.filtered)
	if err != nil {
		return Entry{}, false // the end: Publish.check found no other fault
	}
	e.PublishingID = binary.BigEndian.Uint64(b)
	e.Raw = b[raw:end:end]
	e.Records = 1
	if e.SubBatch() {
		e.Records = uint32(subBatchRecords(e.Raw))
	}
	if raw > idSize+2 {
		e.Filter = b[idSize+2 : raw : raw]
	}
	s.rest = b[end:]
	return e, true
}
