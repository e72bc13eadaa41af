package tracking

import (
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

const (
	partHeaderLength = 4
	// partsMax is the most chunks (parts) that one snapshot can span, because the part header
	// counts no more.
	partsMax = math.MaxUint16

	// The maximum size of a snapshot item, without its reference, batches and metadata.
	publisherLengthMax = 1 + 1 + 2*binary.MaxVarintLen64
	storedLengthMax    = 1 + 1 + 4*binary.MaxVarintLen64
)

// SnapshotOptions say at which point of the log a snapshot is taken.
type SnapshotOptions struct {
	Now   chunk.Timestamp // the timestamp of all its parts
	Epoch chunk.Epoch     // the epoch of all its parts
	// Evicted are the references whose offsets the snapshot omits; see Expiry.
	Evicted map[string]bool
	// ForgottenPublishers are the publishers that it omits.
	ForgottenPublishers map[string]bool
	// WithoutOwners omits the owners of all publisher names.
	WithoutOwners bool
	// PartBytesMax bounds each part; 0 means chunk.TrailerLengthMax.
	PartBytesMax int
	// Restored adds the sequences of a backup, except for publishers that the state knows. They
	// get the LSN of the last chunk, which must carry no sequence itself.
	Restored []SequenceUpdate
}

// EncodeSnapshot returns the payloads of a snapshot, in one or more parts. They hold the sequences
// of exactly the applied chunks, and the stored offsets including the pending ones that no chunk
// has yet (rule F1 in replication/PROTOCOL.md). pending may be nil.
//
// The caller must write the parts as consecutive chunks, with FlagSnapshotFirst on the first and
// FlagSnapshotLast on the last. After applying them it must call Pending.Clear.
func (s *State) EncodeSnapshot(o SnapshotOptions, pending *Pending) [][]byte {
	w := partWriter{max: o.PartBytesMax}
	if w.max <= 0 || w.max > chunk.TrailerLengthMax {
		w.max = chunk.TrailerLengthMax
	}
	w.start()
	for e := s.owners.front(); e != nil && !o.WithoutOwners; e = s.owners.after(e) {
		if !o.ForgottenPublishers[e.ref] {
			w.owner(e)
		}
	}
	for e := range s.publishers.all() {
		if !o.ForgottenPublishers[e.ref] {
			w.publisher(e)
		}
	}
	restored := slices.Clone(o.Restored)
	slices.SortFunc(restored, func(a, b SequenceUpdate) int { return strings.Compare(a.Ref, b.Ref) })
	for _, u := range slices.CompactFunc(restored, func(a, b SequenceUpdate) bool { return a.Ref == b.Ref }) {
		if s.publishers.named(u.Ref) == nil {
			w.publisher(&entry[publisher]{ref: u.Ref, major: uint64(s.last.LSN), value: publisher{sequence: u.Sequence, batches: &u.Batches}})
		}
	}
	for e := range s.storedAndPending(pending) {
		switch {
		case omitted(e, &o):
		case e.value.forgotten || !s.keepsTimes:
			w.stored(e, &o, nil)
		case pending == nil:
			w.stored(e, &o, &e.value.use)
		default:
			use := pending.timeOfUse(s, e.ref)
			w.stored(e, &o, &use)
		}
	}
	return w.finish()
}

// storedAndPending yields stored offsets and pending updates, merged in key order. A pending update
// hides the stored offset of the same reference. An entry is valid only until the next one.
func (s *State) storedAndPending(pending *Pending) iter.Seq[*entry[stored]] {
	return func(yield func(*entry[stored]) bool) {
		var p *entry[update]
		if pending != nil {
			p = pending.updates.front()
		}
		var u entry[stored]
		for e := s.offsets.front(); e != nil || p != nil; {
			if e != nil && pending != nil && pending.updates.byRef[e.ref] != nil {
				e = s.offsets.after(e)
				continue
			}
			if p != nil {
				u = entry[stored]{ref: p.ref, major: p.major, minor: p.minor}
			}
			next := e
			if isPendingNext := p != nil && (e == nil || u.before(e)); isPendingNext {
				u.value = stored{offset: p.value.offset, time: p.value.time, forgotten: p.value.forget, metadata: metadataOf(s, p)}
				next = &u
				p = pending.updates.after(p)
			} else {
				e = s.offsets.after(e)
			}
			if !yield(next) {
				return
			}
		}
	}
}

func omitted(e *entry[stored], o *SnapshotOptions) bool {
	if e.value.forgotten {
		return chunk.Epoch(e.major) < o.Epoch
	}
	return o.Evicted[e.ref]
}

func lastUpdate(v *stored) chunk.Timestamp { return max(v.time, v.refreshed) }

// partWriter fills parts in turn. A part is
//
//	 0      2      4
//	+------+------+-------+---
//	| part |parts | item  | …
//	+------+------+-------+---
//
// counting parts from 0, and an item one of
//
//	+----+-----+-----------+-------+----------+
//	| 24 | len | reference |  LSN  | instance |                      owner
//	+----+-----+-----------+-------+----------+
//	| 21 | len | reference |  LSN  | sequence |                      publisher
//	+----+-----+-----------+-------+---------++-----+--------+
//	| 22 | len | reference | epoch | version | age  | offset |       stored offset
//	+----+-----+-----------+-------+-+-------+------+--------+
//	| 23 | len | reference | version |                               forgotten in
//	+----+-----+-----------+---------+                               this epoch
//
// Batches may follow a publisher, and metadata and a time of use a stored offset.
// Numbers are uvarints. The age is the milliseconds from the last update to the chunk's timestamp.
// Across all parts, owners and then publishers come first, each by (LSN, reference). The other items follow by (epoch,
// version, reference).
type partWriter struct {
	max   int
	parts [][]byte
	part  []byte
}

func (w *partWriter) start() {
	if w.part != nil {
		w.parts = append(w.parts, w.part)
	}
	w.part = make([]byte, partHeaderLength, 512)
}

// end finishes the item that starts at index at. If it does not fit, it moves to a new part.
func (w *partWriter) end(at int) {
	if len(w.part) <= w.max || at == partHeaderLength {
		return
	}
	item := w.part[at:]
	w.part = w.part[:at]
	w.start()
	w.part = append(w.part, item...)
}

func (w *partWriter) owner(e *entry[Instance]) {
	at := len(w.part)
	w.part = appendOwner(append(w.part, tagOwner), e)
	w.end(at)
}

func (w *partWriter) publisher(e *entry[publisher]) {
	at := len(w.part)
	w.part = appendRef(append(w.part, tagPublisher), e.ref)
	w.part = binary.AppendUvarint(w.part, e.major)
	w.part = binary.AppendUvarint(w.part, e.value.sequence)
	w.part = appendBatches(w.part, e.value.batches)
	w.end(at)
}

// stored appends an offset or a tombstone. use may be nil.
func (w *partWriter) stored(e *entry[stored], o *SnapshotOptions, use *TimeOfUse) {
	at := len(w.part)
	if e.value.forgotten {
		w.part = appendRef(append(w.part, tagForgotten), e.ref)
		w.part = binary.AppendUvarint(w.part, e.minor)
	} else {
		w.part = appendRef(append(w.part, tagStored), e.ref)
		w.part = binary.AppendUvarint(w.part, e.major)
		w.part = binary.AppendUvarint(w.part, e.minor)
		w.part = binary.AppendUvarint(w.part, age(o.Now, lastUpdate(&e.value)))
		w.part = binary.AppendUvarint(w.part, uint64(e.value.offset))
	}
	if e.value.metadata != "" {
		w.part = appendMetadata(append(w.part, tagMetadata), e.value.metadata)
	}
	if use != nil {
		w.part = use.Append(append(w.part, tagTimeOfUse))
	}
	w.end(at)
}

// age returns now − then in milliseconds, 0 where then is later.
func age(now, then chunk.Timestamp) uint64 {
	if then >= now {
		return 0
	}
	return uint64(now) - uint64(then)
}

func (w *partWriter) finish() [][]byte {
	w.parts = append(w.parts, w.part)
	if len(w.parts) > partsMax {
		panic("tracking: snapshot of too many parts")
	}
	for i, p := range w.parts {
		binary.BigEndian.PutUint16(p[0:], uint16(i))
		binary.BigEndian.PutUint16(p[2:], uint16(len(w.parts)))
	}
	return w.parts
}

type partHeader struct{ part, parts uint16 }

// SnapshotItem is one item of a snapshot part.
type SnapshotItem struct {
	Publisher bool
	Owner     bool   // of a publisher; Sequence is then an Instance
	Ref       []byte // aliases the payload
	LSN       chunk.LSN
	Sequence  uint64
	Forgotten bool
	Stored    Stored
	HasUse    bool // the item has Stored.Use
	Batches   KafkaBatches
}

// PartItems iterates over one snapshot part. Call Next and Item in a loop, then Err.
type PartItems struct {
	Part, Parts uint16
	r           reader
	h           *chunk.Header
	item        SnapshotItem
}

// PartItemsIn starts a walk over the payload of the snapshot chunk h.
func PartItemsIn(h *chunk.Header, payload []byte) PartItems {
	it := PartItems{r: reader{b: payload}, h: h}
	it.Part = it.r.uint16()
	it.Parts = it.r.uint16()
	return it
}

// Next steps to the next item, and tells whether there is one.
func (it *PartItems) Next() bool {
	if it.r.done() {
		return false
	}
	r := &it.r
	i := &it.item
	*i = SnapshotItem{}
	switch r.byte() {
	case tagPublisher:
		i.Publisher = true
		i.Ref = r.ref()
		i.LSN = chunk.LSN(r.uvarint())
		i.Sequence = r.uvarint()
		r.optionalBatches(i.Sequence, &i.Batches)
	case tagOwner:
		*i = SnapshotItem{Publisher: true, Owner: true, Ref: r.ref(), LSN: chunk.LSN(r.uvarint()), Sequence: r.uvarint()}
	case tagStored:
		i.Ref = r.ref()
		i.Stored.Epoch = chunk.Epoch(r.uvarint())
		i.Stored.Version = r.uvarint()
		i.Stored.Time = it.time(r.uvarint())
		i.Stored.Offset = chunk.Offset(r.uvarint())
		if r.skip(tagMetadata) {
			i.Stored.Metadata = r.someMetadata()
		}
		if i.HasUse = r.skip(tagTimeOfUse); i.HasUse {
			i.Stored.Use = r.timeOfUse()
		}
	case tagForgotten:
		i.Forgotten = true
		i.Ref = r.ref()
		i.Stored.Epoch = it.h.Epoch
		i.Stored.Version = r.uvarint()
	default:
		r.failed = true
	}
	return !r.failed
}

func (it *PartItems) time(age uint64) chunk.Timestamp {
	// Reject an age that would underflow the timestamp.
	if age > uint64(it.h.Timestamp)-uint64(1<<63) {
		it.r.failed = true
	}
	return chunk.Timestamp(uint64(it.h.Timestamp) - age)
}

// Item returns the item that Next stepped to.
func (it *PartItems) Item() *SnapshotItem { return &it.item }

// Err returns ErrMalformed if the walk ended before the payload did.
func (it *PartItems) Err() error {
	if it.r.failed {
		return malformed("a snapshot's item does not decode")
	}
	return nil
}

// checkPart validates a single part: its numbers, flags and items. No item may be newer than the
// chunk.
func checkPart(h *chunk.Header, payload []byte) (partHeader, error) {
	it := PartItemsIn(h, payload)
	p := partHeader{it.Part, it.Parts}
	if p.part >= p.parts ||
		(p.part == 0) != h.Has(chunk.FlagSnapshotFirst) ||
		(p.part == p.parts-1) != h.Has(chunk.FlagSnapshotLast) {
		return p, malformed("part %d of %d with flags %04x", p.part, p.parts, uint16(h.Flags))
	}
	for it.Next() {
		if i := it.Item(); i.LSN >= h.LSN || i.Stored.Epoch > h.Epoch {
			return p, malformed("snapshot's %q is of chunk %d, epoch %d", i.Ref, i.LSN, i.Stored.Epoch)
		}
	}
	return p, it.Err()
}

// staging is a snapshot whose parts are arriving. They are consecutive chunks of one epoch; any
// other chunk between them aborts the snapshot (E1).
type staging struct {
	epoch      chunk.Epoch
	next       partHeader
	offsets    *table[stored]
	publishers sequences
	owners     *table[Instance]
	forgotten  int
	metadata   metadataTotals
	keepsTimes bool // all stored offsets have a time of use, or none has
}

func (g *staging) complete() bool { return g != nil && g.next.part == g.next.parts }

func newStaging(h *chunk.Header, p partHeader) *staging {
	return &staging{epoch: h.Epoch, next: p, offsets: newTable[stored](), publishers: newSequences(), owners: newTable[Instance]()}
}

// stage adds a part and returns the snapshot that it belongs to, or nil if earlier parts are
// missing.
func (s *State) stage(h *chunk.Header, payload []byte, gap bool) (*staging, error) {
	p, err := checkPart(h, payload)
	if err != nil {
		return nil, err
	}
	g := s.staging
	if p.part == 0 {
		g = newStaging(h, p)
	} else if g == nil || gap || g.epoch != h.Epoch || g.next != p {
		return nil, nil
	}
	if err := g.load(h, payload); err != nil {
		s.staging = nil
		return nil, err
	}
	g.next.part++
	return g, nil
}

// load adds one part's items. They must continue the order of the earlier parts.
func (g *staging) load(h *chunk.Header, payload []byte) error {
	it := PartItemsIn(h, payload)
	for it.Next() {
		i := it.Item()
		if i.Owner {
			if g.offsets.len()+g.publishers.len() > 0 {
				return malformed("snapshot's owner of %q out of order", i.Ref)
			}
			if err := loadOwner(g.owners, i.Ref, i.LSN, Instance(i.Sequence)); err != nil {
				return err
			}
			continue
		}
		if i.Publisher {
			if g.offsets.len() > 0 || g.publishers.find(i.Ref) != nil {
				return malformed("snapshot's publisher %q twice or out of order", i.Ref)
			}
			e := tableOf(g.publishers, i.Ref).add(string(i.Ref), uint64(i.LSN), 0)
			e.value.sequence = i.Sequence
			setBatches(e, i.Batches)
			if err := g.publishers.ordered(e); err != nil {
				return err
			}
			continue
		}
		if g.offsets.find(i.Ref) != nil {
			return malformed("snapshot's reference %q twice", i.Ref)
		}
		if !i.Forgotten {
			if isFirst := g.offsets.len() == g.forgotten; !isFirst && i.HasUse != g.keepsTimes {
				return malformed("snapshot has times of use for only some names, up to %q", i.Ref)
			}
			g.keepsTimes = i.HasUse
		}
		e := g.offsets.add(string(i.Ref), uint64(i.Stored.Epoch), i.Stored.Version)
		e.value = stored{offset: i.Stored.Offset, time: i.Stored.Time, forgotten: i.Forgotten, metadata: i.Stored.Metadata, use: i.Stored.Use}
		g.metadata.replace("", e.value.metadata)
		if err := ordered(g.offsets, e); err != nil {
			return err
		}
		if i.Forgotten {
			g.forgotten++
		}
	}
	return it.Err()
}

// adopt makes a complete snapshot the state.
func (s *State) adopt(g *staging) {
	s.offsets = g.offsets
	s.publishers = g.publishers
	s.forgotten = g.forgotten
	s.metadata = g.metadata
	s.keepsTimes = g.keepsTimes
	s.owners = g.owners
	s.staging = nil
	s.known = true
	s.trimOffsets()
	s.trimPublishers()
}
