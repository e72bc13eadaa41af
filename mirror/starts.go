package mirror

import (
	"context"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/retention"
)

// A mirror follows DeleteRecords, or else the topics that Kafka Streams keeps small by it would grow without limit. But
// it must not follow at once. Streams deletes the records that it has committed, and a forced promotion rewinds that
// commit to the rewind point, because their results may not have arrived. So the source's start travels with the stored
// offsets that were read after it, and the mirror takes it when the rewind point has reached those.
//
// A trim may be a mistake, so it arrives only with a planned switch.

// current returns the mirror as the catalog has it now. A change of its starts or limits does not restart the worker.
func (w *worker) current() *catalog.Stream {
	if s, ok := w.parts.Cluster.View().Incarnation(w.stream.Incarnation); ok {
		return s
	}
	return w.stream
}

// takesStarts reports whether all nodes of this cluster obey the starts of a mirror.
func (w *worker) takesStarts() bool { return w.parts.Cluster.View().Agreed() >= catalog.Release011 }

// observeStart hands the start of a restore point to the rewind point. That point's offsets must be stored.
func (w *worker) observeStart(ctx context.Context, start catalog.Trim) error {
	if start.Before == 0 || start == w.current().KafkaStart || !w.takesStarts() {
		return nil
	}
	release, err := w.freeze(ctx)
	if err != nil {
		return err
	}
	defer release()
	if err := w.readRewindPoint(ctx); err != nil {
		return err
	}
	w.rewindPoint.observeStart(start, time.Now())
	w.settled.Store(w.rewindPoint.settled())
	return nil
}

// followRewindPoint gives the mirror the start of its rewind point, which must be stored. The mirror must be frozen.
func (w *worker) followRewindPoint(ctx context.Context) {
	c := w.rewindPoint
	if c.safeStart != c.appliedStart && w.raiseStarts(ctx, catalog.Starts{Kafka: c.safeStart}) == nil {
		c.appliedStart = c.safeStart
		w.settled.Store(c.settled())
	}
}

// raiseStarts records starts of the source, and frees the mirror's units below them.
func (w *worker) raiseStarts(ctx context.Context, starts catalog.Starts) error {
	replica, err := w.replica()
	if err != nil || starts == (catalog.Starts{}) {
		return err
	}
	start := starts.Higher()
	units, err := admin.UnitsBefore(ctx, replica, min(start.Before, replica.FirstKept(ctx, retention.Trim(start))))
	if err != nil {
		return err
	}
	if units.Newest > start.Newest { // FirstKept has not found the time
		units = catalog.Trim{}
	}
	return propose(ctx, w.parts, &catalog.RaiseStarts{Stream: w.stream.Incarnation, Starts: starts, Units: units})
}

// begins is tail.begins, except that it steps over records which DeleteRecords has removed. Their owner has processed
// them, so nobody needs to accept that gap. It asks for the start anew, because the records may have gone after the
// restore point.
func (f *fromMillrace) begins(ctx context.Context, first chunk.Offset) error {
	overtaken := f.tail.begins(first)
	if overtaken == nil || !f.takesStarts() {
		return overtaken
	}
	stream, err := f.source.lookUp(ctx, f.stream.Name)
	if err != nil {
		return err
	}
	if stream.Incarnation != f.remote.incarnation || !f.tail.wasPurged(first, catalog.Trim(stream.Starts.Kafka)) {
		return overtaken
	}
	if err := f.change(ctx, catalog.ChangeMirror{Step: catalog.MirrorStepOver, StepTo: first}); err != nil {
		return err
	}
	f.tail.position = first
	return nil
}

// wasPurged reports whether a start of DeleteRecords covers all from the mirror's end up to an offset. A start that is
// older than the mirror's last message was meant for other records.
func (t *tail) wasPurged(upTo chunk.Offset, start catalog.Trim) bool {
	return upTo <= start.Before && t.newest <= start.Newest
}

// planStarts returns the starts that a promotion takes from the source, and tells the audit what is trimmed there only.
//
// Unless it is forced, it has all results and stored offsets of the source, so it takes the newest start of DeleteRecords.
func (w *worker) planStarts(ctx context.Context, a *streamAudit, m *mirrorState) (starts catalog.Starts, _ error) {
	replica, err := w.replica()
	if err != nil {
		return starts, err
	}
	skip := func(start catalog.Trim) chunk.Offset { return replica.FirstKept(ctx, retention.Trim(start)) }
	if !m.Force && w.takesStarts() {
		starts.Kafka = a.there.starts.Kafka
		starts.Raised.Kafka = a.there.starts.Raised.Kafka
	}
	a.readable = max(skip(a.stream.Start()), skip(starts.Kafka))
	if a.asked && !a.fromRabbit {
		// A trim of release 0.10 has no start, and shows only in the source's first offset.
		a.trimmed = max(skip(a.there.starts.Trim), min(a.trimmed, a.there.first))
	}
	a.trimmed = min(a.trimmed, a.here.next)
	a.takesTrims = m.Inspection.TakesTrims && a.asked
	if a.takesTrims {
		starts.Raised.Trim = a.there.starts.Raised.Trim
		starts.Trim, err = admin.StartBefore(ctx, replica, a.readable, a.trimmed)
	}
	return starts, err
}
