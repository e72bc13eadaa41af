package replication

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace/millrace/replication/protocol"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// positionReference holds how far a mirror has read its source. It is a stored offset, so it is
// written after the offsets that were copied before it, and never without them. Clients can't
// store it, and lists leave it out.
const positionReference = "\x00mirror"

// rewindPointPrefix starts the references that hold a mirror's rewind point. They are hidden like the position.
const rewindPointPrefix = positionReference + "/"

// reservedForMirror reports whether a reference holds a mirror's position or a part of its rewind point.
func reservedForMirror[T string | []byte](reference T) bool {
	n := len(rewindPointPrefix)
	return string(reference) == positionReference || len(reference) >= n && string(reference[:n]) == rewindPointPrefix
}

// mirrorTrailerMax leaves space for an offset gap.
const mirrorTrailerMax = chunk.TrailerLengthMax - chunk.HoleLength

// thinnedReserve leaves space for the fields of a thinned chunk too.
const thinnedReserve = 64

// MirrorEnd is the committed end of a mirror.
type MirrorEnd struct {
	Next      chunk.Offset
	Timestamp chunk.Timestamp // no later chunk may have a lower one
	Position  chunk.Offset    // the last MirrorBatch.Position, or an earlier one, or 0
	Offsets   []tracking.StoredOffset
	Starts    []tracking.StoredOffset // see Tracked
	Sequences []TrackedSequence
	// RewindPoint holds the entries of MirrorBatch.RewindPoint.
	RewindPoint map[string]chunk.Offset
	Cleaned     chunk.Cleaned
}

// MirrorBatch continues a mirror. Its parts are applied in the order of the fields.
type MirrorBatch struct {
	// Epoch and Next say where the caller believes the log to end.
	Epoch chunk.Epoch
	Next  chunk.Offset
	// RewindPoint changes offsets that only the caller sees, and that a promotion deletes. A batch that has
	// nothing else needs no Next.
	RewindPoint []TrackingChange
	// Offsets and Position may refer only to committed messages, because pending offsets can
	// survive an election that drops the uncommitted chunks (F5). A Position of 0 changes nothing.
	Offsets  []TrackingChange
	Position chunk.Offset
	// Times change only the Use of their names.
	Times  []TrackingChange
	Chunks []MirrorChunk
	// Sequences correct those of the mirror after the last chunk.
	Sequences []tracking.SequenceUpdate
}

// Mirrored reports whether the replica refuses publishers because it is a mirror.
func (r *Replica) Mirrored() bool { return r.mirrored.Load() }

// BeginMirrorEnd writes the pending offsets, and answers when the end of the log is committed.
//
// Errors: ErrNotLeader, ErrTrackingUnknown, ErrClosed, a *RefusedError.
func (r *Replica) BeginMirrorEnd(answer func(*MirrorEnd, error)) {
	r.callAfterStores(nil, func(err error) {
		var tracked *Tracked
		if err == nil {
			tracked, err = r.editor.tracked()
		}
		if err != nil {
			answer(nil, err)
			return
		}
		r.pacing.flush()
		position, _, _ := r.pacing.lookup(positionReference)
		log := r.core.run.log
		end := &MirrorEnd{
			Next: log.Next(), Timestamp: log.LastTimestamp(), Position: position, Cleaned: log.Cleaned(),
			Offsets: tracked.Offsets, Starts: tracked.Starts, Sequences: tracked.Sequences, RewindPoint: r.pacing.rewindPoint(),
		}
		r.requests.awaitTail(func(err error) { answer(end, err) })
	})
}

func (p *pacing) rewindPoint() map[string]chunk.Offset {
	entries := map[string]chunk.Offset{}
	for _, r := range p.pending.StoredOffsets(p.core.run.log.Tracking()) {
		if key, ok := strings.CutPrefix(r.Name, rewindPointPrefix); ok {
			entries[key] = r.Offset
		}
	}
	return entries
}

// reservedOffsets counts the stored offsets that belong to no consumer.
func (p *pacing) reservedOffsets() (count int) {
	if !p.core.stream.Settings.Mirror {
		return 0
	}
	for reference := range p.core.run.log.Tracking().Offsets() {
		if reservedForMirror(reference) {
			count++
		}
	}
	return count
}

// SetSourceFirst lets the limits of a mirror delete the messages before the first one of its source.
func (r *Replica) SetSourceFirst(first chunk.Offset) {
	r.inbox.do(func() {
		if r.core.stream.Settings.Mirror && r.retention.sourceFirst != first {
			r.retention.sourceFirst = first
			r.retention.request()
		}
	})
}

// BeginMirror applies a batch to a stream with Settings.Mirror. It answers when the chunks and
// sequences are committed. Stored offsets are written as those of clients are. The replica takes
// the chunks over, so the caller must not use them again, even after an error.
//
// After ErrBacklog and ErrStarved the mirror is unchanged. Other errors: ErrMirrorBatch,
// ErrNotLeader, ErrUnavailable, ErrClosed, a *RefusedError.
func (r *Replica) BeginMirror(batch *MirrorBatch, done func(error)) {
	if err := batch.check(); err != nil {
		done(fmt.Errorf("%w: %w", ErrMirrorBatch, err))
		return
	}
	r.callAfterStores(batch.changes(), func(err error) {
		if err == nil {
			err = copier{copyWriter{&r.core, &r.pacing, &r.assembly}, &r.editor}.apply(batch)
		}
		if err != nil || !batch.writes() {
			done(err)
			return
		}
		r.requests.awaitTail(done)
	})
}

// changes returns all that the batch changes in the stored offsets.
func (b *MirrorBatch) changes() (all []TrackingChange) {
	for _, entry := range b.RewindPoint {
		entry.Reference = rewindPointPrefix + entry.Reference
		all = append(all, entry)
	}
	for _, c := range b.Offsets {
		if !reservedForMirror(c.Reference) {
			all = append(all, c)
		}
	}
	if b.Position != 0 {
		all = append(all, TrackingChange{Reference: positionReference, Offset: b.Position})
	}
	return all
}

func (b *MirrorBatch) writes() bool { return len(b.Chunks)+len(b.Sequences) > 0 }

func (b *MirrorBatch) onlyRewindPoint() bool {
	return len(b.RewindPoint) > 0 && !b.writes() && len(b.Offsets)+len(b.Times) == 0 && b.Position == 0
}

func (b *MirrorBatch) check() error {
	for i := range b.Chunks {
		c := &b.Chunks[i]
		if err := c.checkContent(); err != nil {
			return err
		}
		if length, err := sequencesLength(c.Sequences); err != nil {
			return err
		} else if length+c.reserve() > mirrorTrailerMax {
			return fmt.Errorf("the chunk at offset %d has too many publishers", c.BaseOffset)
		}
	}
	for _, o := range slices.Concat(b.Offsets, b.Times) {
		if err := o.check(); err != nil {
			return err
		}
	}
	for _, o := range b.RewindPoint {
		if err := checkReference(rewindPointPrefix + o.Reference); err != nil {
			return err
		}
	}
	_, err := sequencesLength(b.Sequences)
	return err
}

// sequencesLength checks a list of sequences, and returns a bound on its encoded length.
func sequencesLength(list []tracking.SequenceUpdate) (length int, _ error) {
	seen := map[string]bool{}
	for _, s := range list {
		if err := checkSequence(&s); err != nil {
			return 0, err
		}
		if seen[s.Ref] {
			return 0, fmt.Errorf("publisher %q has two sequences", s.Ref)
		}
		seen[s.Ref] = true
		length += tracking.SequenceLengthMax(len(s.Ref))
		if s.Batches.Len() > 0 {
			length += tracking.KafkaBatchesLengthMax
		}
	}
	return length, nil
}

func checkSequence(s *tracking.SequenceUpdate) error {
	if s.Batches.Len() > 0 && !tracking.IsKafkaProducer(s.Ref) {
		return fmt.Errorf("publisher %q has batches, but is no Kafka producer", s.Ref)
	}
	if s.Batches.Records() > s.Sequence {
		return fmt.Errorf("the batches of publisher %q begin before its first sequence", s.Ref)
	}
	return checkReference(s.Ref)
}

// copier writes a MirrorBatch in the leader's event loop.
type copier struct {
	copyWriter
	editor *editor
}

func (m copier) apply(batch *MirrorBatch) error {
	c := m.core
	switch {
	case !m.editor.accepts() || c.epoch != batch.Epoch || !m.pacing.stores.open():
		return ErrNotLeader
	case !c.stream.Settings.Mirror:
		return fmt.Errorf("%w: the stream is not a mirror", ErrMirrorBatch)
	case batch.onlyRewindPoint():
	case c.run.log.Next() != batch.Next || !m.assembly.idle():
		return fmt.Errorf("%w: the log does not end at %d", ErrMirrorBatch, batch.Next)
	case batch.writes():
		if err := m.checkCapacity(); err != nil {
			return err
		}
	}
	if m.storeOffsets(batch); c.failed != nil {
		return ErrUnavailable
	}
	defer c.setStamp()
	for i := range batch.Chunks {
		if err := m.appendChunk(&batch.Chunks[i]); err != nil {
			return err
		}
	}
	if !m.correct(batch.Sequences) {
		return ErrUnavailable
	}
	return nil
}

func (m copier) storeOffsets(batch *MirrorBatch) {
	p := m.pacing
	p.takeStores() // clients' earlier stores go first
	before := p.pending.Version()
	var copied []TrackingChange
	for _, c := range batch.changes() {
		if readsHere := p.usage.names[c.Reference] == tracking.Subscribed; !c.Forget || !readsHere {
			p.change(&c)
		}
		if !c.Forget && !reservedForMirror(c.Reference) {
			copied = append(copied, c)
		}
	}
	hasTimes := p.copyTimes(append(copied, batch.Times...))
	// The followers would hold the position without offsets that have metadata, and a barrier takes no name beyond the cap.
	if hasTimes || p.pending.Withholds() || p.pending.Overfull() || p.pending.Excess(m.core.run.log.Tracking()) > 0 {
		p.flush()
	}
	if hasTimes {
		p.writeTimes()
	}
	if p.pending.Version() != before {
		m.core.step(protocol.Input{Kind: protocol.InStored, ID: p.pending.Version()})
	}
}

func (m copier) appendChunk(content *MirrorChunk) error {
	var offsetBytes int
	err := m.appendContent(&content.Content, ErrMirrorBatch, func(meta chunk.Meta) *segstore.Chunk {
		length, _ := sequencesLength(content.Sequences)
		length += content.reserve()
		meta.Trailer, offsetBytes = m.pacing.userTrailer(content.Sequences, mirrorTrailerMax-length)
		return content.finish(&meta)
	})
	if err != nil {
		return err
	}
	m.pacing.userWritten(chunk.ClientHeaderLength+len(content.Data), offsetBytes)
	return nil
}

// correct makes the mirror's publisher sequences and their batches equal to the given ones. Only a snapshot can store
// a sequence without its message. But a snapshot can add only publishers that the log does not
// know, and only after a chunk without sequences. So correct deletes the wrong sequences, appends
// an empty delta chunk, and then writes the right ones in a snapshot. It returns false if the
// replica has stopped.
func (m copier) correct(sequences []tracking.SequenceUpdate) bool {
	var wrong, right []tracking.SequenceUpdate
	for _, s := range sequences {
		has, known := m.core.run.log.Tracking().Sequence([]byte(s.Ref))
		if known && !s.Forget && has.Last == s.Sequence && has.Batches == s.Batches {
			continue
		}
		if known {
			wrong = append(wrong, tracking.SequenceUpdate{Ref: s.Ref, Forget: true})
		}
		if !s.Forget {
			right = append(right, s)
		}
	}
	m.editor.forgetSequences(wrong)
	if len(right) == 0 || m.core.failed != nil {
		return m.core.failed == nil
	}
	_, ok := m.core.appendControl(chunk.Delta, 0, nil)
	return ok && m.pacing.startSegment(plan.RollControl, right)
}

// promoted removes a mirror's traces from the tracking. It runs when a mirror becomes an ordinary stream. The
// mirror's stored offsets have the times of copied messages. They are written again with the present time, so
// that they don't look abandoned to this leader or a later one. The rewind point and the position go last,
// because they tell that this is still to do.
func (p *pacing) promoted() {
	if !p.accepts() {
		return
	}
	c := p.core
	state := p.core.run.log.Tracking()
	// The owners of publisher names date from before the stream became a mirror, and would fence today's publishers.
	if state.Stats().Owners > 0 && !p.writeSnapshot(plan.RollControl, tracking.SnapshotOptions{WithoutOwners: true}) {
		return
	}
	p.flush() // makes space for all references
	for _, r := range p.pending.StoredOffsets(state) {
		if ref := []byte(r.Name); !reservedForMirror(ref) {
			p.pacer.Forget(state, ref, c.stamp, c.monotonic) // an unchanged value would not be written
			p.pacer.Store(state, ref, r.Offset, c.stamp, c.monotonic)
		}
	}
	for _, r := range p.pending.StoredOffsets(state) {
		if strings.HasPrefix(r.Name, rewindPointPrefix) {
			p.pacer.Forget(state, []byte(r.Name), c.stamp, c.monotonic)
		}
	}
	p.pacer.Forget(state, []byte(positionReference), c.stamp, c.monotonic)
	p.flush()
}

// finishPromotion lets a new leader do what the promotion has left undone.
func (p *pacing) finishPromotion() {
	if p.core.run == nil || p.core.stream.Settings.Mirror {
		return
	}
	if _, has, _ := p.lookup(positionReference); has || len(p.rewindPoint()) > 0 {
		p.promoted()
	}
}
