package tracking

import (
	"fmt"
	"iter"
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// Caps bound a stream's state. Beyond them the least recently updated entry is evicted, by LSN or
// (epoch, version). A leader deletes other stored offsets before that happens (Pending.Evict). A zero field takes the default.
type Caps struct {
	Offsets    int // stored offsets, 10,000 by default
	Publishers int // publishers with a sequence, 65,536 by default; Kafka's producers get a quarter as many besides
}

// The default caps.
const (
	OffsetsMaxDefault    = 10_000
	PublishersMaxDefault = 65_536
)

func (c Caps) orDefault() Caps {
	if c.Offsets <= 0 {
		c.Offsets = OffsetsMaxDefault
	}
	if c.Publishers <= 0 {
		c.Publishers = PublishersMaxDefault
	}
	return c
}

// Stored is the stored offset of a consumer name.
type Stored struct {
	Offset chunk.Offset
	// Time is the timestamp of the chunk with the last update, or the time that a snapshot
	// recorded.
	Time chunk.Timestamp
	// Epoch and Version order the stores (rule F8 in replication/PROTOCOL.md); those that a new
	// leader inherits and writes in its first chunk have version 0.
	Epoch   chunk.Epoch
	Version uint64
	// Metadata is what a Kafka client has committed with this offset (F12).
	Metadata string
	Use      TimeOfUse
}

// Sequence is a publisher's last publishing id and the chunk that holds its
// message: a duplicate may be confirmed once LSN is committed (F2).
type Sequence struct {
	Last uint64
	LSN  chunk.LSN
	// Batches are the last batches of a Kafka producer, as far as they are known (F13).
	Batches KafkaBatches
}

// State holds the stored offsets and publisher sequences of a log, up to the last applied chunk.
// Use New. It is not safe for concurrent use.
type State struct {
	caps       Caps
	offsets    *table[stored]
	publishers sequences
	owners     *table[Instance] // keyed by the LSN of the claim
	shorts     shortIDs
	// staging collects a snapshot whose last part is still to come.
	staging *staging
	last    chunk.Tail
	known   bool
	// forgotten counts the tombstones in offsets.
	forgotten int
	metadata  metadataTotals
	// justEvicted has the offsets with metadata that the cap has evicted while the current chunk is applied. Leaders
	// of release 0.10 repeat the names in use after the new ones that evict them, and that must keep their metadata.
	justEvicted map[string]*entry[stored]
	// tombstones has the names of some of them, oldest first, while the current chunk is applied.
	tombstones []string
	keepsTimes bool // of use; see time_of_use.go

	offsetsEvicted    uint64
	publishersEvicted uint64
}

// stored is an entry's value in offsets; epoch and version are its key.
type stored struct {
	offset chunk.Offset
	time   chunk.Timestamp
	// refreshed is when the same value was last stored again. No chunk records such a store, so a
	// replay of the log does not restore it. The next snapshot uses it as the reference's time.
	refreshed chunk.Timestamp
	// forgotten marks a tombstone. It stays for the rest of its epoch, so that an older pending
	// update can't bring the reference back (F5).
	forgotten bool
	metadata  string
	use       TimeOfUse // zero in a tombstone, and unless the state keeps times
}

// publisher is an entry's value in publishers; the LSN is its key.
type publisher struct {
	sequence uint64
	short    shortID
	batches  *KafkaBatches // nil if there are none
}

// New makes the state before the chunk with LSN first. Before LSN 1 it is
// empty and known (E1); anywhere else it is unknown until a complete snapshot
// has been applied (F9).
func New(caps Caps, first chunk.LSN) *State {
	s := &State{
		caps: caps.orDefault(), known: first <= 1,
		offsets: newTable[stored](), publishers: newSequences(), owners: newTable[Instance](),
	}
	// LSN 1 opens the first segment, whatever its flags.
	s.shorts = shortIDs{valid: s.known, segment: 1}
	if first > 0 {
		s.last.LSN = first - 1
	}
	return s
}

// Known reports whether the state is complete (F9). If it is not, lookups are unreliable and
// queries must go to the leader.
func (s *State) Known() bool { return s.known }

// Last returns the LSN and epoch of the last applied chunk.
func (s *State) Last() chunk.Tail { return s.last }

// Offset returns a reference's stored offset.
func (s *State) Offset(ref []byte) (Stored, bool) {
	e := s.offsets.find(ref)
	if e == nil || e.value.forgotten {
		return Stored{}, false
	}
	return storedOf(e), true
}

func storedOf(e *entry[stored]) Stored {
	return Stored{Offset: e.value.offset, Time: e.value.time, Epoch: chunk.Epoch(e.major), Version: e.minor, Metadata: e.value.metadata, Use: e.value.use}
}

// Sequence returns a publisher's last sequence.
func (s *State) Sequence(ref []byte) (Sequence, bool) {
	e := s.publishers.find(ref)
	if e == nil {
		return Sequence{}, false
	}
	return sequenceOf(e), true
}

func sequenceOf(e *entry[publisher]) Sequence {
	s := Sequence{Last: e.value.sequence, LSN: chunk.LSN(e.major)}
	if e.value.batches != nil {
		s.Batches = *e.value.batches
	}
	return s
}

// HasSequence reports whether a publisher has a sequence.
func (s *State) HasSequence(name string) bool { return s.publishers.named(name) != nil }

// Offsets yields every stored offset, the least recently updated first.
func (s *State) Offsets() iter.Seq2[string, Stored] {
	return func(yield func(string, Stored) bool) {
		for e := s.offsets.front(); e != nil; e = s.offsets.after(e) {
			if !e.value.forgotten && !yield(e.ref, storedOf(e)) {
				return
			}
		}
	}
}

// Publishers yields every publisher, the least recently seen first.
func (s *State) Publishers() iter.Seq2[string, Sequence] {
	return func(yield func(string, Sequence) bool) {
		for e := range s.publishers.all() {
			if !yield(e.ref, sequenceOf(e)) {
				return
			}
		}
	}
}

// Stats reports the size of the state and its evictions.
type Stats struct {
	Known                     bool
	Offsets, OffsetsMax       int
	Publishers, PublishersMax int // without Kafka's producers
	Owners                    int // publisher names with an Instance
	ShortIDs                  int // in the present segment
	// These count evictions since New or DecodeCheckpoint. Those of Kafka's producers are routine, and don't count.
	// Only the leader counts the offsets that it has chosen to evict.
	OffsetsEvicted, PublishersEvicted uint64
	// SnapshotBytesMax is an upper bound for the total payload of a snapshot.
	SnapshotBytesMax int64
	// PublisherMemory estimates the bytes that the publishers take in memory.
	PublisherMemory int64
	// KafkaMemory is the part of PublisherMemory that Kafka's producers take.
	KafkaMemory                       int64
	KafkaProducers, KafkaProducersMax int
	// LargeMetadataBytes is how much of LargeMetadataBytesMax is taken.
	LargeMetadataBytes int
}

// Stats returns the current figures.
func (s *State) Stats() Stats {
	return Stats{
		Known:             s.known,
		Offsets:           s.offsets.len() - s.forgotten,
		OffsetsMax:        s.caps.Offsets,
		Publishers:        s.publishers.stream.len(),
		PublishersMax:     s.caps.Publishers,
		Owners:            s.owners.len(),
		ShortIDs:          len(s.shorts.refs),
		OffsetsEvicted:    s.offsetsEvicted,
		PublishersEvicted: s.publishersEvicted,
		PublisherMemory:   s.publisherMemory() + s.kafkaMemory(),
		KafkaMemory:       s.kafkaMemory(),
		KafkaProducers:    s.publishers.kafka.len(),
		KafkaProducersMax: s.caps.kafkaProducers(),
		SnapshotBytesMax:  s.snapshotBytesMax(),

		LargeMetadataBytes: s.metadata.large,
	}
}

func (s *State) snapshotBytesMax() int64 {
	offsets := int64(s.offsets.refBytes+s.metadata.encoded) + int64(s.offsets.len())*storedLengthMax
	if s.keepsTimes {
		offsets += int64(s.offsets.len()) * (1 + timeOfUseLengthMax)
	}
	publishers := int64(s.publishers.refBytes()+s.owners.refBytes) + int64(s.publishers.len()+s.owners.len())*publisherLengthMax
	batches := int64(s.publishers.kafka.len()) * int64(KafkaBatchesLengthMax)
	return partHeaderLength + offsets + publishers + batches
}

// Refresh records that a reference stored its current value again. Nothing is written, but the next
// snapshot has the new time.
func (s *State) Refresh(ref []byte, now chunk.Timestamp) {
	if e := s.offsets.find(ref); e != nil && !e.value.forgotten {
		e.value.refreshed = max(e.value.refreshed, now)
	}
}

// Apply applies the next chunk: payload is its trailer, or a control chunk's payload. An LSN
// that leaves a gap, and a chunk whose trailer compaction has removed, make the state
// unknown until the next complete snapshot.
//
// Errors: ErrOrder, ErrMalformed. An error leaves the state unchanged, except that it may discard a
// partly applied snapshot.
func (s *State) Apply(h *chunk.Header, payload []byte) error {
	if h.LSN <= s.last.LSN || h.Epoch < s.last.Epoch {
		return fmt.Errorf("%w: %v after %v", ErrOrder, h.Tail(), s.last)
	}
	gap := h.LSN != s.last.LSN+1
	shorts := s.shorts.at(h, gap)
	var set *staging
	var err error
	if h.Type == chunk.Snapshot {
		set, err = s.stage(h, payload, gap)
	} else {
		err = checkUpdates(h, payload, &shorts)
	}
	if err != nil {
		return fmt.Errorf("apply %s chunk %d: %w", h.Type, h.LSN, err)
	}

	if gap || h.Has(chunk.FlagStripped) {
		s.known = false
	}
	if h.Epoch > s.last.Epoch {
		s.dropForgotten()
	}
	s.last = h.Tail()
	s.shorts = shorts
	s.staging = set
	switch {
	case h.Type != chunk.Snapshot:
		s.applyUpdates(h, payload)
	case set.complete():
		s.adopt(set)
	}
	s.justEvicted = nil
	s.tombstones = nil
	return nil
}

// Check validates a chunk's payload before the chunk is written. Only Apply checks that the parts
// of a snapshot belong together. Error: ErrMalformed.
func (s *State) Check(h *chunk.Header, payload []byte) error {
	var err error
	if h.Type == chunk.Snapshot {
		if _, err = checkPart(h, payload); err == nil {
			err = newStaging(h, partHeader{}).load(h, payload)
		}
	} else {
		shorts := s.shorts.at(h, h.LSN != s.last.LSN+1)
		err = checkUpdates(h, payload, &shorts)
	}
	if err != nil {
		return fmt.Errorf("check %s chunk %d: %w", h.Type, h.LSN, err)
	}
	return nil
}

// dropForgotten removes tombstones when a new epoch starts. Pending updates from their epoch can no
// longer be written (F5).
func (s *State) dropForgotten() {
	for e := s.offsets.front(); e != nil && s.forgotten > 0; {
		next := s.offsets.after(e)
		if e.value.forgotten {
			s.offsets.remove(e)
			s.forgotten--
		}
		e = next
	}
}

// applyOffset applies an item that stores or forgets an offset.
func (s *State) applyOffset(h *chunk.Header, i *Item) {
	e := s.offsets.find(i.Ref)
	v := stored{offset: chunk.Offset(i.Value), time: h.Timestamp, forgotten: i.Forget}
	switch {
	case i.HasMetadata:
		v.metadata = string(i.Metadata)
	case i.Forget:
	case e == nil:
		v.metadata = keptMetadata(s.justEvicted[string(i.Ref)], v.offset)
	default:
		v.metadata = keptMetadata(e, v.offset)
	}
	switch {
	case !s.keepsTimes || i.Forget:
	case e == nil || e.value.forgotten:
		v.use = usedAt(h.Timestamp)
	default:
		v.use = e.value.use.until(h.Timestamp)
	}
	if e == nil {
		e = s.offsets.add(string(i.Ref), uint64(h.Epoch), i.Version)
	} else {
		if e.value.forgotten {
			s.forgotten--
		}
		s.offsets.move(e, uint64(h.Epoch), i.Version)
	}
	if v.forgotten {
		s.forgotten++
	}
	s.metadata.replace(e.value.metadata, v.metadata)
	e.value = v
	s.trimOffsets()
}

// trimOffsets enforces the cap. It removes tombstones first, so that a deleted reference never
// evicts a live one.
func (s *State) trimOffsets() {
	for s.offsets.len() > s.caps.Offsets {
		e := s.offsets.front()
		if s.forgotten > 0 {
			e = s.oldestTombstone()
			s.forgotten--
		} else {
			s.offsetsEvicted++
		}
		if e.value.metadata != "" {
			s.evictMetadata(e)
		}
		s.offsets.remove(e)
	}
}

// oldestTombstone must be called only if there is one. It searches once for all of them, because a chunk that
// replaces thousands of names would otherwise pass all live ones each time.
func (s *State) oldestTombstone() *entry[stored] {
	for {
		if len(s.tombstones) == 0 {
			for e := s.offsets.back(); len(s.tombstones) < s.forgotten; e = e.prev {
				if e.value.forgotten {
					s.tombstones = append(s.tombstones, e.ref)
				}
			}
			slices.Reverse(s.tombstones)
		}
		e := s.offsets.byRef[s.tombstones[0]]
		s.tombstones = s.tombstones[1:]
		if e != nil && e.value.forgotten {
			return e
		}
	}
}

func (s *State) evictMetadata(e *entry[stored]) {
	s.metadata.replace(e.value.metadata, "")
	if s.justEvicted == nil {
		s.justEvicted = map[string]*entry[stored]{}
	}
	s.justEvicted[e.ref] = &entry[stored]{value: e.value}
}

func (s *State) forgetSequence(ref []byte) {
	if e := s.publishers.find(ref); e != nil {
		tableOf(s.publishers, ref).remove(e)
	}
}

// sequenceEntry finds or makes a publisher's entry with the chunk's LSN.
func (s *State) sequenceEntry(ref []byte, lsn chunk.LSN) *entry[publisher] {
	t := tableOf(s.publishers, ref)
	e := t.find(ref)
	if e == nil {
		return t.add(string(ref), uint64(lsn), 0)
	}
	t.move(e, uint64(lsn), 0)
	return e
}

func (s *State) trimPublishers() {
	s.publishersEvicted += s.publishers.stream.trim(s.caps.Publishers)
	s.publishers.kafka.trim(s.caps.kafkaProducers())
	s.owners.trim(s.caps.Publishers)
}
