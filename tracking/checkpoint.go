package tracking

import (
	"encoding/binary"
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

const checkpointVersion = 1

// AppendCheckpoint appends the whole state, with the short ids that stand for long publisher names,
// so that Apply can resume from here. Equal states give equal bytes. It must not be called between
// the chunks of a snapshot: ok is then false and nothing is appended.
//
//	+----+-------+-----+-------+------------+------------+-----------+---
//	| 01 | flags | LSN | epoch | publishers | references | short ids | items …
//	+----+-------+-----+-------+------------+------------+-----------+---
//
// Flags: bit 0 known, bit 1 short ids valid. All counts and numbers are
// uvarints, times zigzag. Then each publisher (len, reference, LSN, sequence,
// short id + 1 or 0), each reference (len, reference, epoch, version, 0 | 1
// forgotten, time, offset), each short id's (len, reference), in their orders. With flag bit 2,
// one or more owners (len, reference, LSN, instance) follow up to the end. With flag bit 3, each Kafka
// producer ends in its batches and each reference in its metadata, even if there are none. With flag bit 4, each
// reference that is not forgotten then has its time of use (first, length).
func (s *State) AppendCheckpoint(dst []byte) (out []byte, ok bool) {
	if s.staging != nil {
		return dst, false
	}
	format9 := s.needsFormat9()
	dst = append(dst, checkpointVersion, flag(s.known, 1)|flag(s.shorts.valid, 2)|flag(s.owners.len() > 0, 4)|flag(format9, 8)|flag(s.keepsTimes, 16))
	for _, v := range []uint64{
		uint64(s.last.LSN), uint64(s.last.Epoch),
		uint64(s.publishers.len()), uint64(s.offsets.len()), uint64(len(s.shorts.refs)),
	} {
		dst = binary.AppendUvarint(dst, v)
	}
	for e := range s.publishers.all() {
		dst = appendRef(dst, e.ref)
		dst = binary.AppendUvarint(dst, e.major)
		dst = binary.AppendUvarint(dst, e.value.sequence)
		short := uint64(0)
		if id, ok := s.shorts.of(e); ok {
			short = id + 1
		}
		dst = binary.AppendUvarint(dst, short)
		if format9 && hasKafkaForm(e.ref) {
			batches := sequenceOf(e).Batches
			dst = batches.Append(dst)
		}
	}
	for e := s.offsets.front(); e != nil; e = s.offsets.after(e) {
		dst = appendRef(dst, e.ref)
		dst = binary.AppendUvarint(dst, e.major)
		dst = binary.AppendUvarint(dst, e.minor)
		dst = append(dst, flag(e.value.forgotten, 1))
		dst = binary.AppendVarint(dst, int64(e.value.time))
		dst = binary.AppendUvarint(dst, uint64(e.value.offset))
		if format9 {
			dst = appendMetadata(dst, e.value.metadata)
		}
		if s.keepsTimes && !e.value.forgotten {
			dst = e.value.use.Append(dst)
		}
	}
	for _, ref := range s.shorts.refs {
		dst = appendRef(dst, ref)
	}
	for e := s.owners.front(); e != nil; e = s.owners.after(e) {
		dst = appendOwner(dst, e)
	}
	return dst, true
}

func flag(set bool, bit byte) byte {
	if set {
		return bit
	}
	return 0
}

// DecodeCheckpoint restores a state and evicts any entries beyond the caps. Error: ErrMalformed.
func DecodeCheckpoint(caps Caps, b []byte) (*State, error) {
	r := &reader{b: b}
	s := New(caps, 0)
	version := r.byte()
	flags := r.byte()
	if r.failed || version != checkpointVersion || flags > 31 {
		return nil, malformed("checkpoint of version %d, flags %02x", version, flags)
	}
	s.known = flags&1 != 0
	s.shorts.valid = flags&2 != 0
	format9 := flags&8 != 0
	s.keepsTimes = flags&16 != 0
	s.last = chunk.Tail{LSN: chunk.LSN(r.uvarint())}
	s.last.Epoch = chunk.Epoch(r.uvarint())
	publishers := r.uvarint()
	references := r.uvarint()
	shorts := r.uvarint()
	if shorts > shortIDsMax {
		return nil, malformed("checkpoint of %d short ids", shorts)
	}
	for ; publishers > 0 && !r.failed; publishers-- {
		if err := s.loadPublisher(r, shorts, format9); err != nil {
			return nil, err
		}
	}
	for ; references > 0 && !r.failed; references-- {
		if err := s.loadStored(r, format9); err != nil {
			return nil, err
		}
	}
	for ; shorts > 0 && !r.failed; shorts-- {
		s.shorts.define(string(r.ref()))
	}
	for more := flags&4 != 0; more; more = !r.done() {
		ref := r.ref()
		lsn := chunk.LSN(r.uvarint())
		owner := Instance(r.uvarint())
		if r.failed || lsn > s.last.LSN {
			return nil, malformed("checkpoint's owner of %q", ref)
		}
		if err := loadOwner(s.owners, ref, lsn, owner); err != nil {
			return nil, err
		}
	}
	if r.failed || len(r.b) != 0 {
		return nil, malformed("checkpoint cut short, or %d bytes too long", len(r.b))
	}
	if format9 != s.needsFormat9() {
		return nil, malformed("checkpoint with flags %02x has neither batches nor metadata", flags)
	}
	for e := range s.publishers.all() {
		if id, ok := s.shorts.of(e); ok && s.shorts.refs[id] != e.ref {
			return nil, malformed("checkpoint's short id %d is not that of %q", id, e.ref)
		}
	}
	s.trimOffsets()
	s.justEvicted = nil
	s.tombstones = nil
	s.trimPublishers()
	return s, nil
}

func (s *State) loadPublisher(r *reader, shorts uint64, format9 bool) error {
	ref := r.ref()
	lsn := r.uvarint()
	sequence := r.uvarint()
	short := r.uvarint()
	var batches KafkaBatches
	if format9 && hasKafkaForm(ref) {
		batches = r.batches(sequence)
	}
	if r.failed {
		return nil // the caller checks r.failed
	}
	if s.publishers.find(ref) != nil || short > shorts || lsn > uint64(s.last.LSN) {
		return malformed("checkpoint's publisher %q", ref)
	}
	e := tableOf(s.publishers, ref).add(string(ref), lsn, 0)
	e.value.sequence = sequence
	setBatches(e, batches)
	if short > 0 {
		if !s.shorts.valid {
			return malformed("checkpoint's publisher %q has a short id", ref)
		}
		e.value.short = shortID{segment: s.shorts.segment, id: uint16(short - 1)}
	}
	return s.publishers.ordered(e)
}

func (s *State) loadStored(r *reader, format9 bool) error {
	ref := r.ref()
	epoch := r.uvarint()
	version := r.uvarint()
	forgotten := r.byte()
	time := r.varint()
	offset := r.uvarint()
	var metadata string
	if format9 {
		metadata = string(r.metadata())
	}
	var use TimeOfUse
	if s.keepsTimes && forgotten == 0 {
		use = r.timeOfUse()
	}
	if r.failed {
		return nil // the caller checks r.failed
	}
	if s.offsets.find(ref) != nil || forgotten > 1 || epoch > uint64(s.last.Epoch) {
		return malformed("checkpoint's reference %q", ref)
	}
	if forgotten == 1 && metadata != "" {
		return malformed("checkpoint's forgotten reference %q has metadata", ref)
	}
	e := s.offsets.add(string(ref), epoch, version)
	e.value = stored{offset: chunk.Offset(offset), time: chunk.Timestamp(time), forgotten: forgotten == 1, metadata: metadata, use: use}
	s.metadata.replace("", metadata)
	s.forgotten += int(forgotten)
	return ordered(s.offsets, e)
}

// ordered returns an error unless the newly added e sorts last.
func ordered[V any](t *table[V], e *entry[V]) error {
	if e != t.back() {
		return malformed("%q out of order", e.ref)
	}
	return nil
}

// varint is a zigzag number in its shortest form.
func (r *reader) varint() int64 {
	u := r.uvarint()
	return int64(u>>1) ^ -int64(u&1)
}

// String is for logs.
func (s *State) String() string {
	return fmt.Sprintf("tracking at %v: %d offsets, %d publishers, known %t",
		s.last, s.offsets.len()-s.forgotten, s.publishers.len(), s.known)
}
