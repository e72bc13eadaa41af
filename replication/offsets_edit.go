package replication

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// editor lets operators read and change stored offsets and publishers' sequences. It runs in the leader's
// event loop, which orders the changes among those of clients. It answers a change when the chunk that carries
// it is committed.
type editor struct {
	core       *core
	pacing     *pacing
	publishers *publishers
	lookahead  lookahead // of the owners

	uncommitted   []uncommittedChange // in order of LSN
	lastDisowning disowning           // of any name
}

// Tracked is the leader's snapshot of a stream's stored offsets and sequences.
type Tracked struct {
	Time      chunk.Timestamp         // when the snapshot was taken
	Offsets   []tracking.StoredOffset // the least recently stored first
	Starts    []tracking.StoredOffset // consumers that begin at offset 0 and have finished no message (tracking.AtStart)
	Sequences []TrackedSequence       // the least recently written first
	// Progress has the references for which the leader knows more than their offset.
	Progress map[string]tracking.Progress
}

// TrackedSequence is the state of one named publisher.
type TrackedSequence struct {
	PublisherName string
	Sequence      uint64
	LSN           chunk.LSN // the chunk that carries the sequence
	Sessions      int       // how many sessions use the reference now
	Batches       tracking.KafkaBatches
}

// BeginTracked answers with all stored offsets and sequences. It leaves sorting to the
// caller, to keep the iteration short. Errors: ErrNotLeader, ErrTrackingUnknown, ErrClosed.
func (r *Replica) BeginTracked(answer func(*Tracked, error)) {
	r.callAfterStores(nil, func(err error) {
		if err != nil {
			answer(nil, err)
			return
		}
		answer(r.editor.tracked())
	})
}

// BeginOffsetsOf answers with the stored offsets of some names, and perhaps of others. It costs no more than the shorter
// of the two lists. Unlike a client's query, it is no use of the names. Errors: those of BeginTracked.
func (r *Replica) BeginOffsetsOf(names []string, answer func([]tracking.StoredOffset, error)) {
	r.callAfterStores(nil, func(err error) {
		if err == nil {
			err = r.editor.checkReadable()
		}
		if err != nil {
			answer(nil, err)
			return
		}
		answer(r.editor.offsetsOf(names), nil)
	})
}

func (e *editor) offsetsOf(names []string) (found []tracking.StoredOffset) {
	e.pacing.takeStores()
	state := e.core.run.log.Tracking()
	if len(names) > state.Stats().Offsets {
		found = e.pacing.pending.StoredOffsets(state)
	} else {
		for _, name := range names {
			if o, has := e.pacing.pending.StoredOffset(state, []byte(name)); has {
				found = append(found, o)
			}
		}
	}
	return slices.DeleteFunc(found, func(o tracking.StoredOffset) bool { return reservedForMirror(o.Name) })
}

func (e *editor) checkReadable() error {
	switch {
	case !e.accepts():
		return ErrNotLeader
	case !e.core.run.log.Tracking().Known():
		return ErrTrackingUnknown
	}
	return nil
}

func (e *editor) tracked() (*Tracked, error) {
	if err := e.checkReadable(); err != nil {
		return nil, err
	}
	e.pacing.takeStores()
	return e.list(), nil
}

// list returns the stored offsets and sequences. It works on any replica whose tracking state is complete.
func (e *editor) list() *Tracked {
	state := e.core.run.log.Tracking()
	list := &Tracked{Time: e.core.node.time.Time(e.core.now), Progress: map[string]tracking.Progress{}}
	all := e.pacing.observeExpiry()
	list.Offsets = all[:0]
	for _, o := range all {
		if progress := e.pacing.expiry.Progress(o.Name); progress != (tracking.Progress{}) {
			list.Progress[o.Name] = progress
		}
		if o.Offset == tracking.AtStart {
			list.Starts = append(list.Starts, o)
		} else {
			list.Offsets = append(list.Offsets, o)
		}
	}
	sessions := e.publishers.sessions()
	for ref, s := range state.Publishers() {
		list.Sequences = append(list.Sequences, TrackedSequence{PublisherName: ref, Sequence: s.Last, LSN: s.LSN, Sessions: sessions[ref], Batches: s.Batches})
	}
	return list
}

// accepts reports whether the iteration may change the stream's tracking.
func (e *editor) accepts() bool {
	return e.pacing.accepts() && !e.core.ending()
}

// TrackingChange is an operator's change of one reference: a consumer's or a publisher's
// name.
type TrackingChange struct {
	Reference string
	// Forget deletes the reference's stored offset, or its sequence if Publisher is set.
	// Without Forget, the change stores Offset and Metadata. Empty metadata clears what the name has.
	Forget    bool
	Publisher bool
	Offset    chunk.Offset
	Metadata  string
	// Use is the name's time of use in the stream that a mirror or a restore copies.
	Use tracking.TimeOfUse
	// Before, if not 0, lets the change happen only if the last update of the
	// stored offset is older.
	Before chunk.Timestamp
	// New lets the change happen only if nothing is stored.
	New bool
}

func (c TrackingChange) check() error {
	if len(c.Metadata) > tracking.MetadataLengthMax {
		return ErrMetadataLength
	}
	if !c.Use.Valid() {
		return fmt.Errorf("%q has the time of use %v", c.Reference, c.Use)
	}
	return checkReference(c.Reference)
}

// outranksHeld reports whether the change overrides older offset stores that arrive late, even if it
// changes no value.
func (c TrackingChange) outranksHeld() bool { return !c.Publisher && !c.New && c.Before == 0 }

// BeginChangeTracking applies all changes in one iteration, writes them at once, and answers
// when they are committed. The answer lists the references that changed. It omits those
// that had nothing to forget or did not meet Before or New.
//
// After ErrReferenceLength, ErrMetadataLength, ErrHandingOver or ErrReferenceInUse (a publisher to be forgotten is
// connected), nothing has changed. After ErrNotLeader, ErrUnavailable or ErrClosed, the changes
// may or may not persist.
func (r *Replica) BeginChangeTracking(changes []TrackingChange, done func(changed []string, err error)) {
	for i := range changes {
		if err := changes[i].check(); err != nil {
			done(nil, err)
			return
		}
	}
	r.callAfterStores(changes, func(err error) {
		if err == nil {
			err = r.editor.changeTracking(changes, done)
		}
		if err != nil {
			done(nil, err)
		}
	})
}

// changesAtOnce bounds the changes between two flushes.
const changesAtOnce = 1000

// changeTracking applies the changes. If it returns nil, done is called later.
func (e *editor) changeTracking(changes []TrackingChange, done func([]string, error)) error {
	if !e.accepts() {
		return ErrNotLeader
	}
	if !e.pacing.stores.open() {
		return ErrHandingOver
	}
	for i := range changes {
		if c := &changes[i]; c.Publisher && e.publishers.find(c.Reference) != nil {
			return ErrReferenceInUse
		}
	}
	e.pacing.takeStores() // clients' earlier stores go first
	e.pacing.observeStart()
	e.pacing.flush()
	tail := e.core.run.protocol.Tail()
	if len(changes) == 1 && !changes[0].Forget { // the cap must not undo the change at once
		e.pacing.usage.touch(changes[0].Reference)
	}
	var changed []string
	var writers []tracking.SequenceUpdate
	for part := range slices.Chunk(changes, changesAtOnce) {
		if !e.pacing.accepts() {
			return ErrUnavailable
		}
		for _, c := range part {
			if c.Publisher {
				if _, ok := e.core.run.log.Tracking().Sequence([]byte(c.Reference)); ok {
					writers = append(writers, tracking.SequenceUpdate{Ref: c.Reference, Forget: true})
					changed = append(changed, c.Reference)
				}
			} else if !reservedForMirror(c.Reference) && e.pacing.changeWithStart(&c) {
				changed = append(changed, c.Reference)
			}
		}
		e.pacing.flush()
	}
	if e.pacing.expiry.First() > 0 { // a new value may be stale at once
		e.pacing.observeExpiry()
	}
	e.forgetSequences(writers)
	if e.core.run.protocol.Tail() == tail && slices.ContainsFunc(changes, TrackingChange.outranksHeld) && e.pacing.roll(plan.AppendingDelta) {
		e.core.appendControl(chunk.Delta, 0, nil) // tells the next leader that there was a change (F8)
	}
	if e.core.failed != nil {
		return ErrUnavailable
	}
	e.answerAtTail(changed, done)
	return nil
}

// answerAtTail calls done when the log's present tail is committed.
func (e *editor) answerAtTail(changed []string, done func([]string, error)) {
	e.uncommitted = append(e.uncommitted, uncommittedChange{e.core.run.protocol.Tail().LSN, changed, done})
	commit, _ := e.core.run.protocol.Commit()
	e.committed(commit) // if nothing was written, no further commit will come
}

// forgetSequences writes delta chunks that delete publishers' sequences. The write budget
// for stored offsets does not apply to sequences (rule F7 in replication/PROTOCOL.md).
func (e *editor) forgetSequences(writers []tracking.SequenceUpdate) {
	slices.SortFunc(writers, func(a, b tracking.SequenceUpdate) int { return strings.Compare(a.Ref, b.Ref) })
	writers = slices.Compact(writers) // a chunk may name each reference only once
	for n := 0; len(writers) > 0; writers = writers[n:] {
		size := 0
		for n = 0; n < len(writers) && size < chunk.TrailerLengthMax; n++ {
			size += tracking.SequenceLengthMax(len(writers[n].Ref))
		}
		if size > chunk.TrailerLengthMax {
			n--
		}
		if !e.pacing.roll(plan.AppendingDelta) {
			return
		}
		payload := e.core.run.log.Tracking().EncodeTrailer(nil, false, writers[:n], nil)
		if _, ok := e.core.appendControl(chunk.Delta, 0, payload); !ok {
			return
		}
	}
}

// uncommittedChange is answered when the chunk at lsn is committed.
type uncommittedChange struct {
	lsn     chunk.LSN
	changed []string
	done    func([]string, error)
}

// committed answers the changes that are committed.
func (e *editor) committed(commit chunk.LSN) {
	for len(e.uncommitted) > 0 && e.uncommitted[0].lsn <= commit {
		e.uncommitted[0].done(e.uncommitted[0].changed, nil)
		e.uncommitted[0] = uncommittedChange{}
		e.uncommitted = e.uncommitted[1:]
	}
	if len(e.uncommitted) == 0 {
		e.uncommitted = nil
	}
}

// stepDown fails the uncommitted changes. The next leader may or may not keep them.
func (e *editor) stepDown() {
	for _, o := range e.uncommitted {
		o.done(nil, ErrNotLeader)
	}
	e.uncommitted = nil
}
