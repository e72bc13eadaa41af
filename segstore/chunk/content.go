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
	// Hole counts the offsets directly before BaseOffset that no message has.
	Hole Offset
}

// ContentOf returns the content of a user chunk. It aliases head and data.
func ContentOf(h *Header, head, data []byte) Content {
	return Content{
		BaseOffset: h.BaseOffset, Hole: h.Hole, Timestamp: h.Timestamp, Entries: h.Entries, Records: h.Records,
		Filter: h.FilterOf(head), Data: data,
	}
}

// These bounds keep arithmetic on copied offsets and timestamps far from overflow.
const (
	// ContentOffsetMax is the highest offset at which a new stream may begin, as in RabbitMQ.
	ContentOffsetMax Offset = math.MaxInt64 / 2
	// CopiedOffsetMax is the highest offset that a copy takes. Such a stream can still grow without an
	// overflow.
	CopiedOffsetMax               = ContentOffsetMax + ContentOffsetMax/2
	contentTimestampMax Timestamp = 1 << 48
)

// Next returns the offset after the last record.
func (c *Content) Next() Offset { return c.BaseOffset + Offset(c.Records) }

// Start returns the offset at which a log must end to take the content.
func (c *Content) Start() Offset { return c.BaseOffset - c.Hole }

// Shared reports whether a sub-batch (messages that a client has packed into one entry)
// shares the content with other entries.
func (c *Content) Shared() bool {
	for entries := c.entries(); c.Entries > 1 && entries.Next(); {
		if entries.isSubBatch() {
			return true
		}
	}
	return false
}

// Extended reports whether the content needs version 2 of the chunk format. It does if it follows
// an offset gap, or if a sub-batch shares the chunk with other entries.
func (c *Content) Extended() bool { return c.Hole > 0 || c.Shared() }

func (c *Content) entries() Entries {
	return Entries{data: c.Data, offset: c.BaseOffset, entries: c.Entries, records: c.Records}
}

// Check returns nil if a Builder can make a chunk of the content.
// Errors: ErrMalformed, ErrEntries.
func (c *Content) Check() error {
	if err := c.CheckFields(); err != nil {
		return err
	}
	entries := c.entries()
	for entries.Next() {
	}
	return entries.Err()
}

// CheckFields is Check for entries that are known to be valid. It does not read Data.
// Errors: ErrMalformed.
func (c *Content) CheckFields() error {
	bad := func(what string) error {
		return fmt.Errorf("%w: the chunk at offset %d has %s", ErrMalformed, c.BaseOffset, what)
	}
	switch {
	case c.BaseOffset > CopiedOffsetMax || c.Hole > c.BaseOffset || c.Timestamp < 0 || c.Timestamp > contentTimestampMax:
		return bad("an offset or a timestamp out of range")
	case len(c.Filter) > FilterLengthMax || len(c.Filter) > 0 && len(c.Filter) < FilterLengthMin:
		return bad("a filter of an invalid size")
	case c.Entries == 0 || c.Records < uint32(c.Entries):
		return bad("too few entries or records")
	case !new(Builder).Fits(len(c.Data), int(c.Entries)):
		return bad("too much data")
	}
	return nil
}
