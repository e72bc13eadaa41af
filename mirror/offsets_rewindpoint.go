package mirror

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// An application reads orders, publishes invoices, and then stores its offset. Mirrors copy independently, so
// that offset can arrive before the invoices. If the source is lost in between, the application would resume
// after orders that have no invoice. So each mirror keeps a rewind point: the newest stored offsets after which all
// other mirrors have caught up (offsets_watermark.go). A forced promotion rewinds to it, and so does a restore.
//
// The rewind point is in the mirror's log, so it survives elections and restarts. It has an entry only for the consumer
// names that have changed since, under their digests. An entry is written before the change that it undoes.
//
// A Kafka commit's metadata can mark work as finished, so a change of the metadata alone gets an entry too. An entry
// holds only the offset, so a rewind clears the metadata.

// rewindPoint decides which entries a mirror's log holds. It does no I/O. All its maps are by digest.
type rewindPoint struct {
	stored   storedOffsets // the entries in the log
	safe     offsetValues  // the offsets at the rewind point
	complete bool
	// candidate is the next rewind point. It stays fixed until the watermark passes it, because the watermark
	// never passes the latest offsets of a busy consumer.
	candidate, latest offsetsAt
	// safeStart is the source's start at the rewind point, and appliedStart the last one that the mirror has taken; see starts.go.
	safeStart, appliedStart catalog.Trim
}

// offsetsAt holds offsets that the source had stored before a time on this node's clock.
type offsetsAt struct {
	offsets offsetValues
	start   catalog.Trim // of DeleteRecords; no newer than the offsets
	at      time.Time
}

func (o offsetsAt) clone() offsetsAt {
	o.offsets = maps.Clone(o.offsets)
	return o
}

func loadRewindPoint(end *replication.MirrorEnd, now time.Time) *rewindPoint {
	c := &rewindPoint{stored: end.RewindPoint, latest: offsetsAt{offsets: offsetValues{}, at: now}}
	for _, o := range slices.Concat(end.Offsets, end.Starts) {
		c.latest.offsets[tracking.Digest(o.Name)] = offsetValue{o.Offset, o.Metadata}
	}
	c.safe = maps.Clone(c.latest.offsets)
	for key, offset := range c.stored {
		c.safe[key] = offsetValue{offset: offset}
	}
	_, marked := c.stored[archive.CompleteKey]
	c.complete = marked || len(c.latest.offsets) == 0
	return c
}

// observe takes offsets that have arrived from the source.
func (c *rewindPoint) observe(changes []replication.TrackingChange, now time.Time) {
	for _, change := range changes {
		key := tracking.Digest(change.Reference)
		if change.Forget {
			delete(c.latest.offsets, key)
		} else {
			c.latest.offsets[key] = valueOf(change)
			c.latest.at = now
		}
	}
}

// observeStart takes a start that the source had before the latest offsets.
func (c *rewindPoint) observeStart(start catalog.Trim, now time.Time) {
	if start != c.latest.start {
		c.latest.start = start
		c.latest.at = now
	}
}

// settled reports whether no watermark can improve the rewind point.
func (c *rewindPoint) settled() bool {
	_, marked := c.stored[archive.CompleteKey]
	onlyMark := marked && len(c.stored) == 1
	offsetsSettled := len(c.latest.offsets) == 0 || onlyMark
	return offsetsSettled && c.latest.start == c.appliedStart
}

// advance moves the rewind point to the newest offsets that the watermark has passed.
func (c *rewindPoint) advance(w watermark) {
	if c.candidate.offsets == nil || !w.at.Before(c.latest.at) {
		c.candidate = c.latest.clone()
	}
	if !w.at.Before(c.candidate.at) {
		c.safe = c.candidate.offsets
		c.safeStart = c.candidate.start
		c.complete = !w.partial
		c.candidate = c.latest.clone()
	}
}

// entries returns what the log must hold. They count towards the stream's limit of stored offsets, and must
// never evict a real one. So a stream with too many consumer names has no rewind point.
func (c *rewindPoint) entries(offsetsMax int) storedOffsets {
	const reserved = 2 // archive.CompleteKey and the mirror's position
	entries := storedOffsets{}
	if n := len(c.latest.offsets); n == 0 || 2*n+reserved > offsetsMax {
		return entries
	}
	for key, latest := range c.latest.offsets {
		if safe, ok := c.safe[key]; !ok {
			entries[key] = tracking.AtStart
		} else if safe != latest {
			entries[key] = safe.offset
		}
	}
	if c.complete {
		entries[archive.CompleteKey] = 0
	}
	return entries
}

// takeChanges returns what to write. A crash may keep only the first changes, so archive.CompleteKey is the first entry
// to go and the last to come.
func (c *rewindPoint) takeChanges(offsetsMax int) (changes []replication.TrackingChange) {
	entries := c.entries(offsetsMax)
	_, was := c.stored[archive.CompleteKey]
	_, is := entries[archive.CompleteKey]
	if was && !is {
		changes = append(changes, replication.TrackingChange{Reference: archive.CompleteKey, Forget: true})
	}
	for key := range c.stored {
		if _, kept := entries[key]; !kept && key != archive.CompleteKey {
			changes = append(changes, replication.TrackingChange{Reference: key, Forget: true})
		}
	}
	for key, offset := range entries {
		old, ok := c.stored[key]
		if unchanged := ok && old == offset; !unchanged && key != archive.CompleteKey {
			changes = append(changes, replication.TrackingChange{Reference: key, Offset: offset})
		}
	}
	if is && !was {
		changes = append(changes, replication.TrackingChange{Reference: archive.CompleteKey})
	}
	c.stored = entries
	return changes
}

// planRewind returns the changes that take a mirror back to its rewind point, and the consumers that may still be
// ahead of another stream. No consumer moves forward, or further back than the stream's first offset.
func planRewind(end *replication.MirrorEnd, first chunk.Offset) (changes []replication.TrackingChange, ahead [][]byte) {
	var newest []archive.Offset
	for _, o := range slices.Concat(end.Offsets, end.Starts) {
		newest = append(newest, archive.Offset{ConsumerName: o.Name, Offset: o.Offset, Metadata: o.Metadata})
	}
	saved := archive.RewindPoint(end.RewindPoint)
	for i, o := range saved.Rewind(newest, first) {
		if o != newest[i] {
			changes = append(changes, replication.TrackingChange{Reference: o.ConsumerName, Offset: o.Offset})
		}
		if !saved.Complete() && o.HasRead(first) {
			ahead = append(ahead, []byte(o.Consumer()))
		}
	}
	return changes, ahead
}

// overtakenBy returns the consumers that resume before the last offsets that a mirror has stepped over, after the changes
// of planRewind. Those records are gone, and the other mirrors may lack their results. That is ruled out once the mirror's
// start has passed them.
func overtakenBy(s *catalog.Stream, end *replication.MirrorEnd, changes []replication.TrackingChange) (consumers []string) {
	if s.Mirror.SteppedTo <= s.KafkaStart.Before {
		return nil
	}
	offsets := storedOffsets{}
	for _, o := range slices.Concat(end.Offsets, end.Starts) {
		offsets[o.Name] = o.Offset
	}
	for _, c := range changes {
		offsets[c.Reference] = c.Offset
	}
	return offsets.readersBefore(s.Mirror.SteppedTo)
}

// storeOffsets applies a batch of offsets with its changes to the rewind point. The mirror must be frozen.
func (w *worker) storeOffsets(ctx context.Context, batch *replication.MirrorBatch) error {
	if err := w.readRewindPoint(ctx); err != nil {
		return err
	}
	w.rewindPoint.observe(batch.Offsets, time.Now())
	batch.RewindPoint = w.rewindPoint.takeChanges(w.parts.Config.Tracking.StoredOffsets)
	w.settled.Store(w.rewindPoint.settled())
	if len(batch.Offsets)+len(batch.Times)+len(batch.RewindPoint) == 0 && batch.Position == 0 {
		return nil
	}
	err := w.apply(batch, 0).await(ctx)
	if err != nil {
		w.forgetRewindPoint()
	}
	return err
}

// forgetRewindPoint discards what the worker knows of the stored rewind point. It is for a log that may lack the
// last changes. The mirror must be frozen.
func (w *worker) forgetRewindPoint() {
	w.rewindPoint = nil
	w.settled.Store(false)
}

// readRewindPoint loads the rewind point unless the worker has it. The mirror must be frozen.
func (w *worker) readRewindPoint(ctx context.Context) error {
	if w.rewindPoint != nil {
		return nil
	}
	_, end, err := w.readEnd(ctx)
	if err == nil {
		w.rewindPoint = loadRewindPoint(end, time.Now())
	}
	return err
}

// advanceRewindPoint does nothing if the mirror is busy until ctx ends. An old rewind point only causes more repeats.
func (w *worker) advanceRewindPoint(ctx context.Context, mark watermark) {
	w.note(func(p *progress) { p.takeWatermark(mark) })
	if w.settled.Load() {
		return
	}
	release, err := w.freeze(ctx)
	if err != nil {
		return
	}
	defer release()
	if w.readRewindPoint(ctx) != nil {
		return
	}
	w.rewindPoint.advance(mark)
	if w.storeOffsets(context.WithoutCancel(ctx), &replication.MirrorBatch{Epoch: w.stream.Epoch}) == nil { // or else the next round tries again
		w.followRewindPoint(ctx)
	}
}

// rewind records in m what a forced promotion does to the consumers. With commit it also does that, and the
// mirror must be frozen. A demoted stream has its own offsets, which are never ahead.
func (w *worker) rewind(ctx context.Context, m *mirrorState, commit bool) error {
	if !m.Force || w.stream.Mirror.Demoted {
		return nil
	}
	replica, err := w.replica()
	if err != nil {
		return err
	}
	point, err := await(ctx, replica.BeginRestorePoint)
	if err != nil {
		return err
	}
	end, err := await(ctx, replica.BeginMirrorEnd)
	if err != nil {
		return err
	}
	changes, ahead := planRewind(end, point.First)
	m.Ahead = ahead
	m.Overtaken = overtakenBy(w.current(), end, changes)
	m.CompactAhead = point.Next > point.First && (w.isCompactAhead() || w.isChainedCompact())
	m.Rewound = nil
	for _, c := range changes {
		m.Rewound = append(m.Rewound, c.Reference)
	}
	if !commit || len(changes) == 0 {
		return nil
	}
	_, err = await(ctx, func(done func([]string, error)) { replica.BeginChangeTracking(changes, done) })
	return err
}
