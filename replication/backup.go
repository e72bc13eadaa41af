package replication

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/plan"
	"github.com/millrace/millrace/tracking"
)

// RestorePoint is a consistent state of a stream. Its publisher sequences are exactly those of
// the messages before Next.
type RestorePoint struct {
	First, Next chunk.Offset
	GapOffsets  uint64 // offsets between First and Next without a message
	// LogFirst is where the log starts. The stream's History has the messages before it.
	LogFirst chunk.Offset
	// Gaps are the offsets that the stream skips on purpose (Settings.Holes). They may also lie
	// before First, or from Next on.
	Gaps chunk.Holes
	// Epoch is the one that the replica leads, and Digest the running digest at Next. BeginCopy sets neither.
	Epoch  chunk.Epoch
	Digest chunk.Digest
	// RewindPoint is that of MirrorEnd. It is nil unless the replica leads a mirror.
	RewindPoint map[string]chunk.Offset
	Tracked
}

// BeginRestorePoint takes a restore point at the end of the log. It answers when that end is
// committed and a majority has confirmed that this replica still leads, so the restore point holds
// every message that was confirmed before the call.
//
// Errors: ErrNotLeader, ErrTrackingUnknown, ErrClosed, a *RefusedError.
func (r *Replica) BeginRestorePoint(answer func(*RestorePoint, error)) {
	r.inbox.call(func(err error) {
		var tracked *Tracked
		if err == nil {
			tracked, err = r.editor.tracked()
		}
		if err != nil {
			answer(nil, err)
			return
		}
		log := r.core.run.log
		point := &RestorePoint{First: log.First(), Next: log.Next(), Gaps: r.core.stream.Settings.Gaps, Epoch: r.core.epoch, Digest: log.Digest(), Tracked: *tracked}
		if point.GapOffsets, err = log.GapOffsets(point.First, point.Next); err != nil {
			answer(nil, err)
			return
		}
		point.addPast(r.core.pastOf(log, point.Gaps))
		if r.core.stream.Settings.Mirror {
			point.RewindPoint = r.pacing.rewindPoint()
		}
		r.requests.awaitTail(func(err error) { answer(point, err) })
	})
}

// Progress tells whether a stream needs a new restore point.
type Progress struct {
	Epoch chunk.Epoch // the epoch that the replica leads, or 0
	// Changes rises with every commit and every stored offset, and Bytes with the data of every chunk.
	Changes, Bytes uint64
	// Expired is where retention would start the log if tiered storage did not hold it back
	// (Settings.Floor), or 0.
	Expired chunk.Offset
	// Evicting is how far the bucket's parts must reach for an eviction, or to stand in for damage, or 0. Changes rises with it.
	Evicting chunk.Offset
}

// Progress returns the replica's current Progress without waiting for the replica's event
// loop.
func (r *Replica) Progress() Progress {
	commit, _ := r.committed.get()
	evicting := r.retention.evicting.Load()
	return Progress{
		Epoch: r.ElectionState().Leads, Changes: uint64(commit) + r.stores.stored() + evicting, Bytes: r.counters.bytes.Load(),
		Expired: chunk.Offset(r.retention.expired.Load()), Evicting: chunk.Offset(evicting),
	}
}

// Copy describes what a replica holds, whether that is committed or not.
type Copy struct {
	Tail  chunk.Tail
	First chunk.Offset // earlier messages are tiered
	// NonVoting means that the replica does not count in elections, and Damaged that it knows of unreadable bytes.
	NonVoting, Damaged bool
	// TrackingKnown is false if the copy lacks its stored offsets and sequences.
	TrackingKnown bool
}

// BeginCopy describes the replica's own log, and with withRestorePoint takes a restore point at its end.
// It needs no leader, so that a backup can save a stream that has none. The restore point may lack
// confirmed messages, and may hold unconfirmed ones.
//
// Errors: ErrUnavailable, ErrClosed.
func (r *Replica) BeginCopy(withRestorePoint bool, answer func(Copy, *RestorePoint, error)) {
	r.inbox.call(func(err error) {
		c := &r.core
		if err == nil && c.run == nil {
			err = ErrUnavailable
		}
		if err != nil {
			answer(Copy{}, nil, err)
			return
		}
		log := c.run.log
		own := Copy{Tail: log.Tail(), First: log.First(), NonVoting: c.run.protocol.NonVoting(), TrackingKnown: log.Tracking().Known()}
		own.Damaged = len(log.Integrity.Damaged()) > 0 || log.Integrity.DamagedAbove(0) != nil || errors.Is(log.Err(), segstore.ErrDamaged)
		if !withRestorePoint {
			answer(own, nil, nil)
			return
		}
		point := &RestorePoint{First: log.First(), Next: log.Next(), GapOffsets: log.Stats().GapOffsets, Gaps: c.stream.Settings.Gaps}
		point.Time = c.node.time.Time(c.now)
		point.addPast(c.pastOf(log, point.Gaps))
		if own.TrackingKnown {
			point.Tracked = *r.editor.list()
		}
		answer(own, point, nil)
	})
}

// PastDamage returns where reading may go on after a reader at an offset has met damage. That is
// the next chunk if the damaged one's head is intact, or else the next segment. ok is false if
// there is neither.
func (r *Replica) PastDamage(at chunk.Offset, d *segstore.DamageError) (next chunk.Offset, ok bool) {
	if log := r.log.Load(); log != nil {
		if _, until, found, err := log.TimestampAt(at); err == nil && found {
			return until, true
		}
	}
	return d.Next, d.Next > at
}

// RestoreBatch is a part of a backup. Stored offsets and sequences come after the
// stream's last chunk.
type RestoreBatch struct {
	Chunks    []chunk.Content
	Offsets   []tracking.StoredOffset
	Sequences []tracking.SequenceUpdate
}

// BeginRestore appends a batch to a stream that is being restored from a backup, and answers when
// it is committed. It skips what the log holds already, so a batch may be repeated.
//
// Errors: ErrRestoreBatch, ErrNotLeader, ErrBacklog, ErrStarved, ErrUnavailable,
// ErrClosed, a *RefusedError.
func (r *Replica) BeginRestore(batch *RestoreBatch, done func(error)) {
	if err := batch.check(); err != nil {
		done(fmt.Errorf("%w: %w", ErrRestoreBatch, err))
		return
	}
	r.inbox.call(func(err error) {
		if err == nil {
			err = restorer{copyWriter{&r.core, &r.pacing, &r.assembly}}.restore(batch)
		}
		if err != nil {
			done(err)
			return
		}
		r.requests.awaitTail(done)
	})
}

// Restoring reports whether the replica still refuses publishers because of a restore.
func (r *Replica) Restoring() bool { return r.restoring.Load() }

func (b *RestoreBatch) check() error {
	for i := range b.Chunks {
		if err := b.Chunks[i].Check(); err != nil {
			return err
		}
	}
	for _, o := range b.Offsets {
		if err := restoredOffset(o).check(); err != nil {
			return err
		}
	}
	for _, s := range b.Sequences {
		if err := checkSequence(&s); err != nil {
			return err
		}
	}
	return nil
}

func restoredOffset(o tracking.StoredOffset) TrackingChange {
	return TrackingChange{Reference: o.Name, Offset: o.Offset, Metadata: o.Metadata, Use: o.Use}
}

// restorer writes a RestoreBatch in the leader's event loop.
type restorer struct{ copyWriter }

func (r restorer) restore(batch *RestoreBatch) error {
	c := r.core
	switch {
	case !r.pacing.accepts() || c.ending():
		return ErrNotLeader
	case !c.stream.Settings.Restoring:
		return fmt.Errorf("%w: the stream is not being restored", ErrRestoreBatch)
	}
	if err := r.checkCapacity(); err != nil {
		return err
	}
	defer c.setStamp()
	for i := range batch.Chunks {
		if err := r.appendChunk(&batch.Chunks[i]); err != nil {
			return err
		}
	}
	if len(batch.Offsets)+len(batch.Sequences) == 0 {
		return nil
	}
	return r.appendTracking(batch)
}

func (r restorer) appendChunk(content *chunk.Content) error {
	if content.Next() <= r.core.run.log.Next() {
		return nil
	}
	return r.appendContent(content, ErrRestoreBatch, func(meta chunk.Meta) *segstore.Chunk {
		built := segstore.NewChunk(len(content.Data))
		var builder chunk.Builder
		builder.Reset(built.Head, built.Data)
		builder.AppendContent(content)
		built.Head, built.Data, built.Header = builder.Finish(&meta)
		return built
	})
}

// appendTracking writes a snapshot, because no other chunk may hold a sequence without its
// message. The snapshot has the current time, so the stored offsets don't look abandoned.
func (r restorer) appendTracking(batch *RestoreBatch) error {
	c := r.core
	c.stamp = max(c.stamp, c.node.time.Time(c.now))
	if len(batch.Offsets) > 0 && !r.pacing.beginTimes() {
		return ErrUnavailable
	}
	changes := make([]TrackingChange, len(batch.Offsets))
	for i, o := range batch.Offsets {
		changes[i] = restoredOffset(o)
		r.pacing.change(&changes[i])
	}
	r.pacing.copyTimes(changes)
	if !r.pacing.startSegment(plan.RollControl, batch.Sequences) {
		return ErrUnavailable
	}
	r.pacing.writeTimes() // the snapshot has them, so this only ends their copying
	return nil
}
