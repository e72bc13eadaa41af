package saving

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
)

const (
	// roundPartsMax bounds the parts that one round uploads, so that other streams get their turn and progress
	// is recorded.
	roundPartsMax = 16
	// Messages that don't fill a part are uploaded again with every restore point. They get their own part at
	// 1/remainderShare of a full one, or after a day.
	remainderShare  = 32
	remainderAgeMax = chunk.Timestamp(24 * time.Hour / time.Millisecond)
)

// round saves one stream once.
type round struct {
	config  *Config
	gate    *gate
	buffers chan struct{}
	*epochState
	// partsMax full parts are uploaded. Without withRestorePoint, the remainder waits.
	partsMax         int
	withRestorePoint bool
	// partsUntil is how far the parts must reach, however small the last one is.
	partsUntil chunk.Offset
	// renews means that the round is for a new generation; see generation.go.
	renews bool

	bucket       *catalog.Bucket
	stream       *catalog.Stream
	restorePoint *RestorePoint
	packed       bool // the catalog has Stored.Packed
	outcome
}

// epochState is what the rounds of one epoch share. One round runs at a time.
type epochState struct {
	incarnation chunk.Incarnation
	epoch       chunk.Epoch
	log         Log

	matchesLog          bool  // the bucket agrees with the log
	clock               int64 // of the last restore point or generation
	mayHaveUnknownPoint bool  // the bucket may have a restore point that the catalog does not know

	next      *generation         // the one that is being uploaded, or nil
	thinnedIn *catalog.Generation // the one that has met a thinned chunk, or nil
	overtaken bool                // the last attempt at a generation has missed a tombstone
}

// outcome is what a round tells the queue.
type outcome struct {
	err   error
	saved bool // the bucket has all that the stream had when the round began
	// reachedEnd means that the round has read to the end of the log. remainderBytes is then the data
	// that is in no part.
	reachedEnd     bool
	remainderBytes uint64
	addedBytes     uint64 // the data in the parts that the round has uploaded and recorded
	fullUploads    int    // of parts that have the full size
	smallUploads   int    // of smaller parts, and of the restore point
}

// errAgain asks for another round at once.
var errAgain = errors.New("the stream has changed during the round")

func (r *round) run(ctx context.Context) error {
	if err := r.begin(ctx); err != nil {
		return err
	}
	stored := &r.stream.Stored
	switch {
	case r.renews:
		return r.renew(ctx)
	case r.stuck(stored):
		return errAgain
	}
	saved := r.describePoint()
	if saved.Sum == stored.RestorePoint.Sum && !r.mayHaveUnknownPoint && !r.needsParts(stored.Next) {
		r.saved = true
		return nil
	}
	if err := r.compare(ctx); err != nil {
		return err
	}
	step := catalog.StoreStep{Stream: r.incarnation, Epoch: r.epoch, Generation: stored.Generation}
	last := layout.Part{Stream: r.incarnation, Generation: stored.Generation, Next: stored.Next, Totals: stored.Totals, Epoch: r.epoch}
	remainder, err := r.putParts(ctx, last, &step.Parts)
	if errors.Is(err, errThinned) {
		r.thinnedIn = new(stored.Generation)
		err = errAgain
	}
	if err == nil && remainder != nil && r.withRestorePoint {
		saved.From = remainder.part.First
		saved.Remainder = remainder.part.Totals.Minus(cmp.Or(step.Parts.Totals, stored.Totals))
		if err = r.putRestorePoint(ctx, remainder, stored.Thinning.Horizon, &saved); err == nil {
			step.RestorePoint = saved
		}
	}
	if step.Parts.Next == 0 && step.RestorePoint.Epoch == 0 {
		return err
	}
	if refused := r.record(ctx, step); refused != nil {
		r.addedBytes = 0
		return cmp.Or(err, refused)
	}
	r.saved = step.RestorePoint.Epoch != 0
	r.mayHaveUnknownPoint = r.mayHaveUnknownPoint && !r.saved
	return err
}

// describePoint returns the catalog's record of the round's restore point, as far as it is known before the uploads.
func (r *round) describePoint() catalog.SavedRestorePoint {
	saved := catalog.SavedRestorePoint{Epoch: r.epoch, Time: max(r.restorePoint.Time, 0), Next: r.restorePoint.Next, Terms: termsOf(r.config, r.stream)}
	saved.Sum = sumOf(r.restorePoint, r.stream.Stored.First, saved.Terms)
	return saved
}

func (r *round) record(ctx context.Context, step catalog.StoreStep) error {
	return r.config.do(ctx, &catalog.StoreStreams{Streams: []catalog.StoreStep{step}})
}

// halt records in the catalog that the stream's uploads must stop. The catalog refuses that if this leader's epoch is
// over, because a newer leader's uploads may explain why the log and the bucket differ.
func (r *round) halt(ctx context.Context, why string) error {
	if err := r.record(ctx, catalog.StoreStep{Stream: r.incarnation, Epoch: r.epoch, Halt: why}); err != nil {
		return err
	}
	r.config.Logger.Warn("uploading a stream is halted until millrace bucket resume", "stream", r.stream.Name, "vhost", r.stream.VHost, "reason", why)
	return errors.New(why)
}

// begin takes a restore point, and checks that the log continues the parts.
func (r *round) begin(ctx context.Context) error {
	view, stream, point, err := takeRestorePoint(ctx, r.config, r.incarnation, r.log)
	if err != nil {
		return err
	}
	r.bucket = view.Bucket()
	r.stream = stream
	r.restorePoint = point
	r.packed = stream.Stored.Packed
	switch stored := &stream.Stored; {
	case point.Epoch != r.epoch || stored.Halt != "":
		return errMoved
	case point.Next < stored.Next:
		return r.halt(ctx, fmt.Sprintf("the uploaded stream reaches offset %d, and the leader's log ends at %d", stored.Next, point.Next))
	case point.First <= stored.Next:
		return nil
	case stored.First < stored.Next:
		return r.halt(ctx, fmt.Sprintf("neither the bucket's parts nor the leader's log have %s", layout.Range{First: stored.Next, Next: point.First}))
	}
	step, err := startOf(ctx, r.config, r.gate, stream, point.First)
	switch {
	case err != nil:
		return err
	case step.Halt != "":
		return r.halt(ctx, step.Halt)
	}
	return cmp.Or(r.record(ctx, step), errAgain)
}

// StartOf returns the catalog change for a stream that has no recorded part, and whose log starts later than the
// catalog says. Normally the earlier messages were deleted before saving began. But a recovery of the cluster may
// also have made the catalog forget parts that the bucket still has.
func (s *Service) StartOf(ctx context.Context, stream *catalog.Stream, logFirst chunk.Offset) (catalog.StoreStep, error) {
	if now, exists := s.config.Metadata.View().Incarnation(stream.Incarnation); !exists || now.Stored != stream.Stored {
		return catalog.StoreStep{}, nil // that change may have moved the log's start
	}
	return startOf(ctx, s.config, s.gate, stream, logFirst)
}

func startOf(ctx context.Context, c *Config, writes *gate, stream *catalog.Stream, logFirst chunk.Offset) (catalog.StoreStep, error) {
	i := stream.Incarnation
	g := stream.Stored.Generation
	step := catalog.StoreStep{Stream: i, Epoch: stream.Epoch, Generation: g}
	b, err := writes.fresh()
	if err == nil {
		b, err = writes.permit(ctx, b.Cluster)
	}
	if err != nil {
		return step, err
	}
	for o, err := range c.folder(b).List(ctx, layout.PartsIn(i, g), layout.PartsAfter(i, g, stream.Stored.Next), 1) {
		if p, ours := layout.ParsePart(o.Key); err != nil || ours && p.Generation == g && p.First < logFirst {
			step.Halt = "the bucket has parts before the log's start that the cluster does not know"
			return step, err
		}
	}
	step.First = logFirst
	return step, nil
}

// takeRestorePoint returns a restore point together with the catalog's stream at that moment.
func takeRestorePoint(ctx context.Context, c *Config, i chunk.Incarnation, log Log) (*catalog.State, *catalog.Stream, *RestorePoint, error) {
	ctx, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	before, existed := c.Metadata.View().Incarnation(i)
	point, err := log.RestorePoint(ctx)
	if err != nil {
		return nil, nil, nil, fmt.Errorf("take a restore point: %w", err)
	}
	view := c.Metadata.View()
	s, exists := view.Incarnation(i)
	switch {
	case !existed || !exists || !s.Saved() || s.Epoch != point.Epoch:
		return nil, nil, nil, errMoved
	case s.Stored != before.Stored:
		return nil, nil, nil, errAgain
	}
	if s.Mirror.Demoted { // its offsets are its own, and never ahead
		point.RewindPoint = nil
	}
	return view, s.WithStarts(before.Starts()), point, nil // a start must not be newer than the stored offsets
}

// compare checks the log against the bucket before a leader's first upload, and halts the uploads if they differ. A
// log from an old copy of the data directory may have reused offsets under which the bucket holds other messages.
func (r *round) compare(ctx context.Context) error {
	if _, err := r.gate.permit(ctx, r.bucket.Cluster); err != nil || r.matchesLog {
		return err
	}
	var later layout.Inventory
	folder := r.config.folder(r.bucket)
	i := r.incarnation
	stored := &r.stream.Stored
	if err := list(ctx, folder, &later, layout.RestorePointsOf(i), layout.RestorePointsFrom(i, stored.RestorePoint)); err != nil {
		return err
	}
	if err := list(ctx, folder, &later, layout.PartsIn(i, stored.Generation), layout.PartsAfter(i, stored.Generation, stored.Next)); err != nil {
		return err
	}
	o := later.Of(i).In(stored.Generation)
	o.OtherParts = nil // abandoned generations follow the first one's keys
	log, err := r.digests(o)
	if err != nil {
		return err
	}
	if why := o.Differs(r.stream, log); why != "" {
		return r.halt(ctx, why)
	}
	r.matchesLog = true
	return nil
}

// upload is a part on its way.
type upload struct {
	part layout.Part
	data uint64
	done chan error
}

// putParts uploads the parts that follow last, and says in stored how far they reach without a gap. It returns the messages
// after them, or nil if the round ends before those.
func (r *round) putParts(ctx context.Context, last layout.Part, stored *catalog.NewParts) (remainder *file, err error) {
	var uploads []upload
	var failed atomic.Bool
	from := last.Next
	for err == nil && remainder == nil && !failed.Load() && (len(uploads) < r.partsMax || last.Next == r.restorePoint.Next) {
		var u upload
		if u, remainder, err = r.nextPart(ctx, last, &failed); u.done != nil {
			uploads = append(uploads, u)
			last = u.part
		}
	}
	var gap error
	for _, u := range uploads {
		if gap = cmp.Or(gap, <-u.done); gap == nil {
			*stored = catalog.NewParts{From: from, Next: u.part.Next, Digest: u.part.Digest, Totals: u.part.Totals}
			r.addedBytes += u.data
		}
	}
	if remainder != nil {
		r.reachedEnd = true
		r.remainderBytes = remainder.data
	}
	return remainder, cmp.Or(gap, err)
}

// nextPart reads what follows a part. It starts an upload, or returns the remainder.
func (r *round) nextPart(ctx context.Context, last layout.Part, failed *atomic.Bool) (u upload, remainder *file, _ error) {
	select {
	case r.buffers <- struct{}{}:
	case <-ctx.Done():
		return u, nil, ctx.Err()
	}
	defer func() {
		if u.done == nil {
			<-r.buffers
		}
	}()
	fullBytes := r.config.PartBytes
	admit := admitPublished
	if r.renews {
		admit = r.next.admit
	}
	f, err := fill(r.log, last, r.restorePoint.Next, fullBytes, admit)
	salvages := errors.Is(err, segstore.ErrDamaged) && !r.renews && last.Next < r.stream.Stored.RestorePoint.Next
	if salvages {
		f, err = r.salvage(ctx, last, err)
	}
	if err == nil && f.packed {
		err = r.recordPacked(ctx)
	}
	switch {
	case err != nil:
		return u, nil, err
	case f.empty():
		return u, f, nil
	case f.buffer.Len() >= fullBytes:
		r.fullUploads++
	case r.withRestorePoint && (f.buffer.Len() >= fullBytes/remainderShare || r.restorePoint.Time-f.oldest >= remainderAgeMax),
		r.needsParts(last.Next), salvages:
		r.smallUploads++
	default:
		return u, f, nil
	}
	data, err := finish(f.writer, &f.buffer, &archive.Batch{Description: r.description()})
	if err != nil {
		return u, nil, err
	}
	f.part.Seal = sealOf(data)
	done := make(chan error, 1)
	go func() {
		err := r.config.putPart(f, data, func(key string, data []byte) error { return r.put(ctx, key, data) })
		if err != nil {
			failed.Store(true)
		}
		<-r.buffers
		done <- err
	}()
	return upload{f.part, f.data, done}, nil, nil
}

// recordPacked sets Stored.Packed. It comes before the upload, because a later leader may take a part into
// Stored without reading it.
func (r *round) recordPacked(ctx context.Context) error {
	if r.packed {
		return nil
	}
	err := r.record(ctx, catalog.StoreStep{Stream: r.incarnation, Epoch: r.epoch, Packed: true})
	r.packed = err == nil
	return err
}

// needsParts reports whether a filling disk, a damaged log or the cleaner needs parts beyond an offset. A new generation
// needs all, once it has every key, so that no restore point has a thinned chunk.
func (r *round) needsParts(partsEnd chunk.Offset) bool {
	if r.renews {
		return r.next.cleaned.Consistent(r.restorePoint.Next)
	}
	return partsEnd < max(r.partsUntil, r.log.Progress().Evicting)
}

func (r *round) put(ctx context.Context, key string, data []byte) error {
	if _, err := r.gate.permit(ctx, r.bucket.Cluster); err != nil {
		return err
	}
	return r.config.folder(r.bucket).Put(ctx, key, data)
}

// description returns the stream's description for this round's files. It includes the restore point's time, so a
// part that a later round uploads again gets another checksum and key. A delayed deletion of the old key then can't
// remove the new part.
func (r *round) description() *archive.Description {
	d := r.config.Describe(r.stream)
	d.Time = time.UnixMilli(int64(r.restorePoint.Time)).UTC()
	d.Created = max(r.stream.Created, r.stream.Origin.Finished)
	d.LogFirst = r.stream.Origin.CopiedNext()
	return d
}

func (r *round) putRestorePoint(ctx context.Context, remainder *file, horizon chunk.Offset, saved *catalog.SavedRestorePoint) error {
	end := archive.Batch{Offsets: r.restorePoint.Offsets, Sequences: r.restorePoint.Sequences, Description: r.description()}
	end.Description.Gaps = r.restorePoint.Gaps
	end.Description.RewindPoint = r.restorePoint.RewindPoint
	end.Description.PackedParts = r.packed
	data, err := finish(remainder.writer, &remainder.buffer, &end)
	if err != nil {
		return err
	}
	b, err := r.gate.permit(ctx, r.bucket.Cluster)
	if err != nil {
		return err
	}
	r.clock = max(r.clock+1, b.ClockMillis)
	r.mayHaveUnknownPoint = true
	r.smallUploads++
	saved.ClockMillis = r.clock
	key := layout.RestorePoint{
		Stream: r.incarnation, Epoch: r.epoch, ClockMillis: r.clock, Time: saved.Time,
		First: r.stream.Stored.First, From: remainder.part.First, Next: r.restorePoint.Next, Digest: r.restorePoint.Digest, Seal: sealOf(data),
		Generation: remainder.part.Generation, Horizon: horizon,
	}.Key()
	return r.config.folder(b).Put(ctx, key, data)
}
