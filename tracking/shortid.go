package tracking

import "github.com/millrace/millrace/segstore/chunk"

const (
	// shortRefLengthMin is the least length of a publisher name that gets a short id within a segment: shorter
	// ones would save next to nothing (rule F7 in replication/PROTOCOL.md).
	shortRefLengthMin = 12
	// shortIDsMax bounds the ids of one segment; later references are written
	// in full.
	shortIDsMax = 65_536
)

// shortIDs are the short ids of the present segment: each long reference gets
// the next number when its first sequence in the segment is written. Numbers
// start anew at each segment start, so a reader that starts there has them all.
type shortIDs struct {
	refs  []string // by id
	kafka int      // how many of them name Kafka's producers
	// valid is false if compaction has dropped chunks of the segment, because definitions may be
	// missing.
	valid bool
	// segment distinguishes the ids of different segments. It is never 0, because 0 marks a
	// publisher without a short id.
	segment uint32
}

// shortID is what a publisher remembers of its own short id.
type shortID struct {
	segment uint32
	id      uint16
}

// at returns the short ids that apply to the payload of h.
func (t shortIDs) at(h *chunk.Header, gap bool) shortIDs {
	if h.Has(chunk.FlagSegmentStart) {
		return shortIDs{valid: true, segment: t.segment + 1}
	}
	if gap {
		t.refs = t.refs[:0]
		t.kafka = 0
		t.valid = false
	}
	return t
}

// define gives a name the next short id.
func (t *shortIDs) define(ref string) {
	t.refs = append(t.refs, ref)
	if IsKafkaProducer(ref) {
		t.kafka++
	}
}

// of returns a publisher's short id, if it has one in this segment.
func (t *shortIDs) of(e *entry[publisher]) (uint64, bool) {
	if e == nil || !t.valid || e.value.short.segment != t.segment {
		return 0, false
	}
	return uint64(e.value.short.id), true
}
