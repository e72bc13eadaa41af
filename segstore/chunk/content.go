package chunk

import (
	"fmt"
	"math"
)

// Content is what consumers can observe of a user chunk. It does not depend on the log
// that holds the chunk, so it can be copied to another stream.
type Content struct {
	BaseOffset Offset
	Timestamp  Timestamp
	Entries    uint16
	Records    uint32
	Filter     []byte // empty, or made by FilterFNV
	Data       []byte
}

// These bounds keep arithmetic on copied offsets and timestamps far from overflow.
const (
	ContentOffsetMax    Offset    = math.MaxInt64 / 2
	contentTimestampMax Timestamp = 1 << 48
)

// Next returns the offset after the last record.
func (c *Content) Next() Offset { return c.BaseOffset + Offset(c.Records) }

// Check returns nil if a Builder can make a chunk of the content.
// Errors: ErrMalformed, ErrEntries.
func (c *Content) Check() error {
	bad := func(what string) error {
		return fmt.Errorf("%w: the chunk at offset %d has %s", ErrMalformed, c.BaseOffset, what)
	}
	switch {
	case c.BaseOffset > ContentOffsetMax || c.Timestamp < 0 || c.Timestamp > contentTimestampMax:
		return bad("an offset or a timestamp out of range")
	case len(c.Filter) > FilterLengthMax || len(c.Filter) > 0 && len(c.Filter) < FilterLengthMin:
		return bad("a filter of an invalid size")
	case c.Entries == 0 || c.Records < uint32(c.Entries):
		return bad("too few entries or records")
	case !new(Builder).Fits(len(c.Data), int(c.Entries)):
		return bad("too much data")
	}
	h := Header{BaseOffset: c.BaseOffset, Entries: c.Entries, Records: c.Records}
	entries := h.EntriesIn(c.Data)
	for entries.Next() {
		if c.Entries > 1 && entries.Entry().SubBatch {
			return bad("a sub-batch beside other entries")
		}
	}
	return entries.Err()
}
