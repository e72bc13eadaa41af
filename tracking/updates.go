package tracking

import (
	"encoding/binary"
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
)

// Update is one store of an offset, on its way into the log.
type Update struct {
	Ref    string
	Offset chunk.Offset
	// Forget says that the consumer name was deleted; Offset is then 0.
	Forget  bool
	Time    chunk.Timestamp // when it was stored
	Epoch   chunk.Epoch     // the epoch of the leader that accepted it
	Version uint64          // counts from 1 within the epoch
	// HasMetadata says that Metadata replaces that of the name, even if it is empty.
	HasMetadata bool
	Metadata    string
}

// SequenceUpdate is a publisher's highest publishing id in one chunk.
type SequenceUpdate struct {
	Ref      string
	Sequence uint64
	// Forget deletes the publisher; Sequence is then 0.
	Forget bool
	// Batches end at Sequence. See Sequence.BatchesAfter.
	Batches KafkaBatches
}

// SequenceLengthMax returns the maximum size of a sequence item whose reference has n bytes, without batches. The
// leader uses it to close a chunk before the trailer exceeds chunk.TrailerLengthMax.
func SequenceLengthMax(n int) int { return 1 + 3 + 1 + n + binary.MaxVarintLen64 }

// UpdateLengthMax returns the maximum size of an update whose reference has n bytes, without metadata.
func UpdateLengthMax(n int) int { return 1 + 1 + n + 2*binary.MaxVarintLen64 }

// EncodeTrailer appends the trailer of the next user chunk. It holds one sequence for each
// publisher with messages in that chunk (rule F1 in replication/PROTOCOL.md), then the
// updates. It sorts both slices. Set segmentStart if the chunk opens a segment, which resets
// the short ids that stand for long publisher names.
func (s *State) EncodeTrailer(dst []byte, segmentStart bool, sequences []SequenceUpdate, updates []Update) []byte {
	shorts := s.shorts
	if segmentStart {
		shorts = shorts.at(&chunk.Header{Flags: chunk.FlagSegmentStart}, false)
	}
	slices.SortFunc(sequences, func(a, b SequenceUpdate) int { return strings.Compare(a.Ref, b.Ref) })
	next := len(shorts.refs)
	for i := range sequences {
		var defined bool
		dst, defined = s.appendSequence(dst, &shorts, next, &sequences[i])
		if defined {
			next++
		}
	}
	return EncodeDelta(dst, updates)
}

// appendSequence appends one of
//
//	+----+-----+-----------+----------+
//	| 01 | len | reference | sequence |             in full
//	+----+-----+-----+-----+-----+----+-----+
//	| 02 | short id  | len | ref…| sequence |       in full, for a long reference's
//	+----+----------++-----+-----+----------+       first time in a segment
//	| 03 | short id | sequence |                    thereafter
//	+----+-----+----+------+---+
//	| 04 | len | reference |                        the publisher is forgotten
//	+----+-----+-----------+
//
// where short id and sequence are uvarints. Batches may follow a sequence. It reports whether it assigned next as a short id.
func (s *State) appendSequence(dst []byte, shorts *shortIDs, next int, u *SequenceUpdate) ([]byte, bool) {
	if u.Forget {
		return appendRef(append(dst, tagSequenceForget), u.Ref), false
	}
	defines := false
	if id, ok := shorts.of(s.publishers.named(u.Ref)); ok {
		dst = binary.AppendUvarint(append(dst, tagSequenceShort), id)
	} else if len(u.Ref) >= shortRefLengthMin && shorts.valid && next < shortIDsMax {
		dst = binary.AppendUvarint(append(dst, tagSequenceDefine), uint64(next))
		dst = appendRef(dst, u.Ref)
		defines = true
	} else {
		dst = appendRef(append(dst, tagSequence), u.Ref)
	}
	return appendBatches(binary.AppendUvarint(dst, u.Sequence), &u.Batches), defines
}

// AppendSequence appends an item for a sequence, as ItemsIn has found it. The item has a reference, a short id or both.
func AppendSequence(dst []byte, i Item) []byte {
	switch {
	case !i.HasShort:
		dst = appendRef(append(dst, tagSequence), string(i.Ref))
	case len(i.Ref) > 0:
		dst = appendRef(binary.AppendUvarint(append(dst, tagSequenceDefine), i.Short), string(i.Ref))
	default:
		dst = binary.AppendUvarint(append(dst, tagSequenceShort), i.Short)
	}
	return appendBatches(binary.AppendUvarint(dst, i.Value), &i.Batches)
}

// EncodeDelta appends updates, as a delta chunk's payload or as the end of a trailer. It sorts them
// by version. They must all be from the chunk's epoch.
func EncodeDelta(dst []byte, updates []Update) []byte {
	slices.SortFunc(updates, func(a, b Update) int {
		if a.Version != b.Version {
			if a.Version < b.Version {
				return -1
			}
			return 1
		}
		return strings.Compare(a.Ref, b.Ref)
	})
	last := uint64(0)
	for i := range updates {
		u := &updates[i]
		dst = appendUpdate(dst, u, u.Version-last)
		last = u.Version
	}
	return dst
}

// EncodeBarrier appends the payload of a barrier, a new leader's first chunk: the merged
// updates of earlier epochs, all of them as version 0 of the new one (F5). It sorts the
// updates.
func EncodeBarrier(dst []byte, updates []Update) []byte {
	slices.SortFunc(updates, func(a, b Update) int { return strings.Compare(a.Ref, b.Ref) })
	for i := range updates {
		dst = appendUpdate(dst, &updates[i], 0)
	}
	return dst
}

// appendUpdate appends one of
//
//	+----+-----+-----------+------+--------+
//	| 11 | len | reference | step | offset |    a stored offset
//	+----+-----+-----------+------+--------+
//	| 12 | len | reference | step |             forgotten by an operator
//	+----+-----+-----------+------+
//
// where step, a uvarint, is the version minus the previous item's version. Metadata may follow an offset.
func appendUpdate(dst []byte, u *Update, step uint64) []byte {
	if u.Forget {
		dst = appendRef(append(dst, tagOffsetForget), u.Ref)
		return binary.AppendUvarint(dst, step)
	}
	dst = appendRef(append(dst, tagOffset), u.Ref)
	dst = binary.AppendUvarint(dst, step)
	dst = binary.AppendUvarint(dst, uint64(u.Offset))
	if u.HasMetadata {
		dst = appendMetadata(append(dst, tagMetadata), u.Metadata)
	}
	return dst
}

// Item is a decoded item of a trailer or delta. Short ids are not resolved.
type Item struct {
	// Publisher is true for a sequence and false for a stored offset.
	Publisher bool
	// Owner marks a publisher's item whose Value is an Instance.
	Owner bool
	// Ref aliases the payload; nil for a sequence under a short id.
	Ref []byte
	// Short is the short id that the item uses, or assigns if Defines is set.
	Short             uint64
	HasShort, Defines bool
	Forget            bool
	// Value is the sequence or the offset.
	Value   uint64
	Version uint64 // of a stored offset
	// Batches are those that a sequence's item lists.
	Batches KafkaBatches
	// Metadata aliases the payload. It may be empty although the item has it.
	Metadata    []byte
	HasMetadata bool
}

// Items iterates over a trailer or delta. Call Next and Item in a loop, then Err.
type Items struct {
	r       reader
	item    Item
	version uint64
}

// ItemsIn starts a walk. A delta of times has no items.
func ItemsIn(payload []byte) Items {
	if isTimesDelta(payload) {
		return Items{}
	}
	return Items{r: reader{b: payload}}
}

// Next steps to the next item, and tells whether there is one.
func (it *Items) Next() bool {
	if it.r.done() {
		return false
	}
	r := &it.r
	i := &it.item
	*i = Item{}
	switch r.byte() {
	case tagSequence:
		i.Publisher = true
		i.Ref = r.ref()
		it.sequence(i)
	case tagSequenceDefine:
		i.Publisher = true
		i.HasShort = true
		i.Defines = true
		i.Short = r.uvarint()
		i.Ref = r.ref()
		it.sequence(i)
	case tagSequenceShort:
		i.Publisher = true
		i.HasShort = true
		i.Short = r.uvarint()
		it.sequence(i)
	case tagSequenceForget:
		i.Publisher = true
		i.Forget = true
		i.Ref = r.ref()
	case tagOwnerSet:
		*i = Item{Publisher: true, Owner: true, Ref: r.ref(), Value: r.uvarint()}
	case tagOffset:
		i.Ref = r.ref()
		it.step(i)
		i.Value = r.uvarint()
		if i.HasMetadata = r.skip(tagMetadata); i.HasMetadata {
			i.Metadata = r.metadata()
		}
	case tagOffsetForget:
		i.Forget = true
		i.Ref = r.ref()
		it.step(i)
	default:
		r.failed = true
	}
	return !r.failed
}

func (it *Items) sequence(i *Item) {
	i.Value = it.r.uvarint()
	it.r.optionalBatches(i.Value, &i.Batches)
}

func (it *Items) step(i *Item) {
	i.Version = it.version + it.r.uvarint()
	if i.Version < it.version {
		it.r.failed = true
	}
	it.version = i.Version
}

// Item returns the item that Next stepped to.
func (it *Items) Item() *Item { return &it.item }

// Err returns ErrMalformed if the walk ended before the payload did.
func (it *Items) Err() error {
	if it.r.failed {
		return malformed("an item does not decode")
	}
	return nil
}

// SequenceBytes returns the size of the publisher sequences at the front of a payload. The
// Pacer's budget does not count them (F7). The payload must be valid for State.Apply.
func SequenceBytes(h *chunk.Header, payload []byte) int64 {
	left := len(payload)
	if h.Type == chunk.Snapshot {
		it := PartItemsIn(h, payload)
		left = len(it.r.b)
		from := left
		for it.Next() && it.item.Publisher {
			left = len(it.r.b)
		}
		return int64(from - left)
	}
	for it := ItemsIn(payload); it.Next() && it.item.Publisher; {
		left = len(it.r.b)
	}
	return int64(len(payload) - left)
}

// checkUpdates validates a payload's order, item kinds and short ids, so that applyUpdates can't
// fail.
func checkUpdates(h *chunk.Header, payload []byte, shorts *shortIDs) error {
	if isTimesDelta(payload) {
		return checkTimes(h, payload)
	}
	c := checker{h: h, shorts: shorts, next: uint64(len(shorts.refs))}
	it := ItemsIn(payload)
	for it.Next() {
		if err := c.check(it.Item()); err != nil {
			return err
		}
	}
	return it.Err()
}

type checker struct {
	h      *chunk.Header
	shorts *shortIDs
	next   uint64 // the next short id to assign
	// Either last or lastShort holds the previous item's reference. updates is true if that item
	// was a stored offset.
	last      []byte
	lastShort string
	version   uint64
	updates   bool
}

func (c *checker) check(i *Item) error {
	if i.Publisher {
		return c.checkSequence(i)
	}
	if !c.updates {
		c.updates = true
		c.last = nil
		c.lastShort = ""
	}
	if c.h.Has(chunk.FlagEpochStart) {
		if i.Version != 0 || !c.rises(i.Ref) {
			return malformed("barrier's update of %q: version %d, or out of order", i.Ref, i.Version)
		}
	} else if i.Version <= c.version {
		return malformed("update of %q: version %d after %d", i.Ref, i.Version, c.version)
	}
	c.version = i.Version
	return nil
}

func (c *checker) checkSequence(i *Item) error {
	switch {
	case c.updates:
		return malformed("sequence behind stored offsets")
	case c.h.Type == chunk.User && i.Owner:
		return malformed("owner in a trailer")
	case c.h.Type != chunk.User && !i.Forget && !i.Owner:
		return malformed("sequence outside of a trailer")
	case !c.shorts.valid:
		return nil
	case i.Defines:
		if i.Short != c.next || i.Short >= shortIDsMax {
			return malformed("short id %d given out, %d is next", i.Short, c.next)
		}
		c.next++
	case i.HasShort:
		if i.Short >= uint64(len(c.shorts.refs)) {
			return malformed("short id %d of %d", i.Short, len(c.shorts.refs))
		}
		if !c.risesShort(c.shorts.refs[i.Short]) {
			return malformed("sequence of short id %d out of order", i.Short)
		}
		return nil
	}
	if !c.rises(i.Ref) {
		return malformed("sequence of %q out of order", i.Ref)
	}
	return nil
}

// rises tells whether ref comes after the last reference, and makes it the last.
func (c *checker) rises(ref []byte) bool {
	ok := string(c.last) < string(ref) && c.lastShort < string(ref)
	c.last = ref
	c.lastShort = ""
	return ok
}

func (c *checker) risesShort(ref string) bool {
	ok := string(c.last) < ref && c.lastShort < ref
	c.last = nil
	c.lastShort = ref
	return ok
}

// applyUpdates applies a payload that checkUpdates has accepted.
func (s *State) applyUpdates(h *chunk.Header, payload []byte) {
	if isTimesDelta(payload) {
		s.applyTimes(payload)
	}
	it := ItemsIn(payload)
	for it.Next() {
		switch i := it.Item(); {
		case !i.Publisher:
			s.applyOffset(h, i)
		case i.Owner:
			s.setOwner(i.Ref, h.LSN, Instance(i.Value))
		case i.Forget:
			s.forgetSequence(i.Ref)
		default:
			s.applySequence(h, i)
		}
	}
	if err := it.Err(); err != nil {
		panic(fmt.Sprintf("tracking: checked payload of chunk %d: %v", h.LSN, err))
	}
}

func (s *State) applySequence(h *chunk.Header, i *Item) {
	var e *entry[publisher]
	switch {
	case i.Ref != nil:
		e = s.sequenceEntry(i.Ref, h.LSN)
	case s.shorts.valid:
		ref := s.shorts.refs[i.Short]
		t := tableOf(s.publishers, ref)
		e = t.byRef[ref]
		if e == nil {
			e = t.add(ref, uint64(h.LSN), 0)
		} else {
			t.move(e, uint64(h.LSN), 0)
		}
	default:
		// Compaction has dropped the chunk that defined this short id, so the state can't be
		// complete.
		s.known = false
		return
	}
	if e.value.batches != nil || i.Batches.Len() > 0 {
		setBatches(e, sequenceOf(e).BatchesAfter(i.Value, i.Batches))
	}
	e.value.sequence = i.Value
	if i.HasShort && s.shorts.valid {
		e.value.short = shortID{segment: s.shorts.segment, id: uint16(i.Short)}
	}
	if i.Defines && s.shorts.valid {
		s.shorts.define(e.ref)
	}
	s.trimPublishers()
}
