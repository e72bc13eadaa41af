package chunk

import "hash/crc32"

// The parts of a Content have its timestamp and its filter, and alias its data. The hole goes
// with the first part. Invalid entries stay together in the last part, for Check to refuse.

// CutToFit returns the longest leading part that a chunk can hold, and the rest. The rest has no
// data if all of them fit.
func (c *Content) CutToFit() (part, rest Content) {
	if len(c.Data) <= DataLengthTarget {
		return *c, c.after(c)
	}
	return c.cut(func(part *Content, e *Entry) bool { return len(part.Data)+len(e.Raw) <= DataLengthTarget })
}

// CutUnshared returns the longest leading part that is one sub-batch or has none, and the rest.
func (c *Content) CutUnshared() (part, rest Content) {
	return c.cut(func(part *Content, e *Entry) bool { return !e.SubBatch && part.Data[0]&subBatchBit == 0 })
}

// cut takes the first entry, and those that join it.
func (c *Content) cut(joins func(part *Content, e *Entry) bool) (part, rest Content) {
	part = *c
	part.Entries, part.Records, part.Data = 0, 0, c.Data[:0]
	for entries := c.entries(); entries.Next(); {
		e := &entries.entry
		if part.Entries > 0 && !joins(&part, e) {
			return part, c.after(&part)
		}
		part.Entries++
		part.Records += e.Records
		part.Data = c.Data[:len(part.Data)+len(e.Raw)]
	}
	return *c, c.after(c)
}

// after returns what follows a leading part.
func (c *Content) after(part *Content) Content {
	return Content{
		BaseOffset: part.Next(), Timestamp: c.Timestamp, Filter: c.Filter,
		Entries: c.Entries - part.Entries, Records: c.Records - part.Records, Data: c.Data[len(part.Data):],
	}
}

// Part returns the header and the head under which a consumer gets a part of the chunk. The head
// is not fit for a log: only its filter and its client header are set.
func (h *Header) Part(part *Content) (Header, []byte) {
	p := *h
	p.Flags &^= flagsExtended
	p.Hole, p.TrailerLength, p.HeadCRC = 0, 0, 0
	p.BaseOffset, p.Entries, p.Records = part.BaseOffset, part.Entries, part.Records
	p.DataLength, p.DataCRC = uint32(len(part.Data)), crc32.ChecksumIEEE(part.Data)
	head := make([]byte, p.HeadLength())
	copy(p.FilterOf(head), part.Filter)
	p.putClient(ClientHeaderOf(head))
	return p, head
}
