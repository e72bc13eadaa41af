package replication

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// Duplicates selects what happens when two sessions declare the same reference, the
// publisher name that de-duplication goes by (rule F4 in replication/PROTOCOL.md).
type Duplicates uint8

const (
	// Takeover displaces the older session: its late batches fail with ErrDisplaced.
	Takeover Duplicates = iota
	// Refuse fails the newcomer with ErrReferenceInUse.
	Refuse
	// Share lets both publish under one sequence, as RabbitMQ does.
	Share
)

// Publisher is one session's right to publish to a stream, with a reference or
// without. It lasts as long as the leader's epoch.
type Publisher struct {
	home      *publishers
	epoch     chunk.Epoch
	reference *sequenceState // nil: no de-duplication
	// ordinal numbers this declaration among all declarations of the reference.
	ordinal uint64
	state   atomic.Uint32
	// refusedBefore is set once a batch was refused that the client may resend. Later
	// batches must be refused too, or the resent one would count as a duplicate (F2).
	refusedBefore atomic.Bool
}

// These are the states of a Publisher. The queued batches of a closed publisher are still
// stored, unless its reference is declared again first. Those of a displaced publisher are
// not.
const (
	publisherOpen uint32 = iota
	publisherClosed
	publisherDisplaced
)

// Reference returns the name that the publisher was declared with.
func (p *Publisher) Reference() string {
	if p.reference == nil {
		return ""
	}
	return p.reference.name
}

// refused records that a batch was refused for a temporary reason.
func (p *Publisher) refused() {
	if p.reference != nil {
		p.refusedBefore.Store(true)
	}
}

// isDisplaced reports whether a newer declaration of the reference has voided this publisher's
// unstored batches (F4). A closed publisher is displaced under every Duplicates setting,
// because its successor queries the sequence and continues from there.
func (p *Publisher) isDisplaced() bool {
	switch p.state.Load() {
	case publisherDisplaced:
		return true
	case publisherClosed:
		return p.reference != nil && p.ordinal < p.reference.declared.Load()
	}
	return false
}

// Close ends the session. Batches published before are still stored.
func (p *Publisher) Close() {
	if p.state.CompareAndSwap(publisherOpen, publisherClosed) && p.reference != nil {
		p.home.closed(p)
	}
}

// sequenceState is a publisher's name on the leader: the sessions that have it, and
// how far it has published.
type sequenceState struct {
	name     string
	kafka    bool          // the name is that of a Kafka producer
	sessions []*Publisher  // guarded by publishers.mu
	declared atomic.Uint64 // declarations so far; counted under publishers.mu

	// The parts of a Kafka producer's name; see producerEpochs.
	producer      string
	producerEpoch uint16

	// The replica's event loop owns the rest.

	// loaded is set once the fields below were read from the log's tracking.
	loaded bool
	// seen is set if the reference has published before. last is then its highest accepted
	// publishing id, and lsn is the chunk that carries that id.
	seen bool
	last uint64
	lsn  chunk.LSN
	// building is set while last is in the chunk that is still being built. lsn is out of date
	// until then.
	building bool
	// gaps has some of the ids below last that were skipped. A sub-batch has one id for many
	// messages, so its publisher gets none.
	gaps            []idGap
	sendsSubBatches bool
	listed          listedBatches
}

// itemLengthMax returns the most that the name takes in a trailer.
func (r *sequenceState) itemLengthMax() int {
	if r.kafka {
		return tracking.SequenceLengthMax(len(r.name)) + tracking.KafkaBatchesLengthMax
	}
	return tracking.SequenceLengthMax(len(r.name))
}

// load reads the reference's sequence from the log's tracking, once.
func (r *sequenceState) load(state *tracking.State) {
	if r.loaded {
		return
	}
	s, ok := state.Sequence([]byte(r.name))
	r.loaded = true
	r.seen = ok
	r.last = s.Last
	r.lsn = s.LSN
}

// isDuplicate reports whether a publishing id is stored already (F2).
func (r *sequenceState) isDuplicate(id uint64) bool { return r.seen && id <= r.last }

// publishers knows the sessions that publish to a replica while it leads.
type publishers struct {
	duplicates Duplicates
	// unused is called, with no lock held, when a reference may have lost its last session.
	unused func(*sequenceState)

	mu    sync.Mutex  // guards the fields below and the sessions of references
	epoch chunk.Epoch // the epoch that the replica leads, or 0
	named map[string]*sequenceState
	kafka int // how many of named are Kafka's producers
}

// begin starts accepting declarations for an epoch.
func (ps *publishers) begin(epoch chunk.Epoch) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.epoch = epoch
	ps.named = nil
	ps.kafka = 0
}

// end stops accepting declarations. Existing publishers expire with their epoch.
func (ps *publishers) end() { ps.begin(0) }

func (ps *publishers) declare(name string) (*Publisher, error) {
	if len(name) > tracking.ReferenceLengthMax {
		return nil, fmt.Errorf("declare a publisher name of %d bytes: %w", len(name), ErrReferenceLength)
	}
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if ps.epoch == 0 {
		return nil, ErrNotLeader
	}
	p := &Publisher{home: ps, epoch: ps.epoch}
	if name == "" {
		return p, nil
	}
	ref := ps.named[name]
	if ref == nil {
		ref = &sequenceState{name: name, kafka: tracking.IsKafkaProducer(name)}
		if ps.named == nil {
			ps.named = make(map[string]*sequenceState)
		}
		ps.named[name] = ref
		if ref.kafka {
			ps.kafka++
			ref.producer, ref.producerEpoch = tracking.SplitKafkaProducer(name)
		}
	}
	if ps.isTaken(ref) {
		return nil, fmt.Errorf("declare %q: %w", name, ErrReferenceInUse)
	}
	if ps.duplicatesOf(ref) == Takeover {
		for _, older := range ref.sessions {
			older.state.Store(publisherDisplaced)
		}
		ref.sessions = ref.sessions[:0]
	}
	ref.sessions = append(ref.sessions, p)
	p.reference = ref
	p.ordinal = ref.declared.Add(1)
	return p, nil
}

// refusesNewcomer reports whether declare would fail with ErrReferenceInUse.
func (ps *publishers) refusesNewcomer(name string) bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.isTaken(ps.named[name])
}

func (ps *publishers) isTaken(ref *sequenceState) bool {
	return ref != nil && ps.duplicatesOf(ref) == Refuse && len(ref.sessions) > 0
}

// duplicatesOf returns the rule for a name. A Kafka producer always takes over: the older session is its own
// earlier connection, which has no heartbeat and may look alive for minutes.
func (ps *publishers) duplicatesOf(ref *sequenceState) Duplicates {
	if ref.kafka {
		return Takeover
	}
	return ps.duplicates
}

// closed removes a session from its reference.
func (ps *publishers) closed(p *Publisher) {
	ps.mu.Lock()
	if i := slices.Index(p.reference.sessions, p); i >= 0 {
		p.reference.sessions = slices.Delete(p.reference.sessions, i, i+1)
	}
	ps.mu.Unlock()
	ps.unused(p.reference)
}

// forget drops a reference without sessions; the log remembers it. Only the
// event loop calls it, when all of the reference's batches are in the log.
func (ps *publishers) forget(ref *sequenceState) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ref.sessions) == 0 && ps.named[ref.name] == ref {
		delete(ps.named, ref.name)
		if ref.kafka {
			ps.kafka--
		}
	}
}

// find returns the reference with that name, or nil if it has had no session recently.
func (ps *publishers) find(name string) *sequenceState {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return ps.named[name]
}

func (ps *publishers) connected(name string) bool { return ps.find(name) != nil }

// names returns how many names of stream publishers and of Kafka's producers are connected.
func (ps *publishers) names() (stream, kafka int) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return len(ps.named) - ps.kafka, ps.kafka
}

// sessions returns how many sessions each reference has.
func (ps *publishers) sessions() map[string]int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	list := make(map[string]int, len(ps.named))
	for name, ref := range ps.named {
		list[name] = len(ref.sessions)
	}
	return list
}

// count returns how many sessions with a reference there are.
func (ps *publishers) count() int {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	n := 0
	for _, ref := range ps.named {
		n += len(ref.sessions)
	}
	return n
}
