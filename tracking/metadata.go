package tracking

import (
	"encoding/binary"

	"github.com/millrace/millrace/segstore/chunk"
)

// A Kafka client may commit a text with its offset, the metadata. Some clients list there which records after the
// offset are finished, so it must never appear with another offset than its own (rule F12 in replication/PROTOCOL.md).
// An offset's item changes it like this:
//
//	the item has      its offset is    the metadata is
//	metadata          any              replaced, or cleared if the new one is empty
//	none              unchanged        kept, as when a stream client stores it again
//	none              another one      cleared, as when a stream client moves on

const (
	// MetadataLengthMax is Kafka's default limit.
	MetadataLengthMax = 4 << 10
	// SmallMetadataLengthMax is what each name may have. Longer values share LargeMetadataBytesMax in each stream, because
	// every snapshot repeats them. Small ones always fit, so no other group can stop an application that needs only those.
	SmallMetadataLengthMax = 256
	LargeMetadataBytesMax  = 1 << 20

	// metadataOverhead is the most that metadata adds to an item beside its own bytes.
	metadataOverhead = 1 + 2
)

// metadataTotals sums the metadata of a state's offsets.
type metadataTotals struct {
	encoded int // an upper bound on its bytes in a snapshot
	large   int // the bytes of the values above SmallMetadataLengthMax
}

// replace accounts for one offset whose metadata changes.
func (t *metadataTotals) replace(before, after string) {
	t.encoded += encodedMetadataLength(after) - encodedMetadataLength(before)
	t.large += largeBytes(after) - largeBytes(before)
}

func encodedMetadataLength(metadata string) int {
	if metadata == "" {
		return 0
	}
	return metadataOverhead + len(metadata)
}

func largeBytes(metadata string) int {
	if len(metadata) <= SmallMetadataLengthMax {
		return 0
	}
	return len(metadata)
}

// keptMetadata returns the metadata that stays if an item without any writes an offset. e is the name's entry, or nil.
func keptMetadata(e *entry[stored], offset chunk.Offset) string {
	if e == nil || e.value.offset != offset {
		return ""
	}
	return e.value.metadata
}

// MetadataFits reports whether a leader may store metadata under a name. A value that does not grow always fits.
// Pending values count with their growth but not with their shrinking, because they may be written in any order.
func (p *Pending) MetadataFits(s *State, ref []byte, metadata string) bool {
	growth := largeGrowth(s.offsets.find(ref), metadata)
	if growth == 0 {
		return true
	}
	others := p.largeGrowth
	if e := p.updates.find(ref); e != nil {
		others -= int(e.value.largeGrowth)
	}
	return s.metadata.large+others+growth <= LargeMetadataBytesMax
}

// largeGrowth returns how much more of LargeMetadataBytesMax a name takes with new metadata. e is its entry, or nil.
func largeGrowth(e *entry[stored], metadata string) int {
	var before string
	if e != nil {
		before = e.value.metadata
	}
	return max(largeBytes(metadata)-largeBytes(before), 0)
}

// Set is Store for an offset and its metadata. Empty metadata clears what the name has.
//
// An update that sets metadata leaves the leader only in a chunk: Append, AppendSince and ForBarrier omit it. Links and
// election reports have no place for metadata, so a new leader would write the offset alone. The caller should
// therefore write it at once; see Withholds.
func (p *Pending) Set(s *State, ref []byte, offset chunk.Offset, metadata string, now chunk.Timestamp) Outcome {
	logged := s.offsets.find(ref)
	current, has := p.StoredOffset(s, ref)
	if has && current.Offset == offset && current.Metadata == metadata {
		return p.Store(s, ref, offset, now)
	}
	u := update{offset: offset, time: now}
	if metadata != "" || keptMetadata(logged, offset) != "" {
		u.metadata = metadata
		u.setsMetadata = true
		u.largeGrowth = uint16(largeGrowth(logged, metadata))
	}
	p.put(p.updates.find(ref), logged, ref, u)
	if has && offset < current.Offset {
		return Back
	}
	return Forward
}

// Withholds reports whether an update sets metadata, and so has no copy on the followers.
func (p *Pending) Withholds() bool { return p.metadataBytes > 0 }

// metadataOf returns the metadata that a name has once its pending update is written.
func metadataOf(s *State, e *entry[update]) string {
	if e.value.setsMetadata || e.value.forget {
		return e.value.metadata
	}
	return keptMetadata(s.offsets.byRef[e.ref], e.value.offset)
}

// appendMetadata appends the length as a uvarint, and the bytes.
func appendMetadata(dst []byte, metadata string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(metadata))), metadata...)
}

// metadata returns bytes that alias the payload.
func (r *reader) metadata() []byte {
	n := r.uvarint()
	if n > MetadataLengthMax || n > uint64(len(r.b)) {
		r.failed = true
		return nil
	}
	v := r.b[:n:n]
	r.b = r.b[n:]
	return v
}

// someMetadata is metadata where an empty value is written as none.
func (r *reader) someMetadata() string {
	v := r.metadata()
	if len(v) == 0 {
		r.failed = true
	}
	return string(v)
}
