package mirror

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A worker takes a restore point every pollMin while the source changes. That grows to pollMax while it doesn't.
const (
	pollMin = 250 * time.Millisecond
	pollMax = 5 * time.Second
)

// fromMillrace follows a Millrace stream with the calls of a backup. Each round takes a restore point, copies
// the chunks up to it, and then makes the sequences and stored offsets equal to the restore point's.
type fromMillrace struct {
	*worker
	tail *tail

	checked   bool              // the source has the mirror's last chunk
	aliases   map[uint32]string // of long references, in the source's present segment
	sequences map[string]uint64 // after the last round
}

func newFromMillrace(w *worker, t *tail, has []replication.TrackedSequence) *fromMillrace {
	f := &fromMillrace{worker: w, tail: t, aliases: map[uint32]string{}, sequences: map[string]uint64{}}
	for _, s := range has {
		f.sequences[s.Reference] = s.Sequence
	}
	return f
}

func (f *fromMillrace) follow(ctx context.Context) error {
	stream, err := f.source.lookUp(ctx, f.stream.Name)
	if err != nil {
		return err
	}
	for pause := pollMin; ; pause = min(2*pause, pollMax) {
		before := f.seen().changes
		if err := f.round(ctx, stream); err != nil {
			return err
		}
		if f.seen().changes != before {
			pause = pollMin
		}
		if !f.wait(ctx, pause) {
			return ctx.Err()
		}
	}
}

func (f *fromMillrace) round(ctx context.Context, stream chunk.Incarnation) error {
	began, t := time.Now(), f.tail
	point, err := f.source.restorePoint(ctx, stream, f.parts.Cluster.View().Agreed() >= catalog.Release04)
	if err != nil {
		return err
	}
	if name := point.Description.Name; name != f.stream.Name { // the next attempt looks the name up again
		return sourceFailed(fmt.Errorf("it has renamed the stream to %q", name))
	}
	extent := point.Description.Extent
	f.note(func(p *progress) {
		p.end = extent.Next
		p.holes = point.Description.Skips
	})
	if halt := t.ends(extent.Next); halt != nil {
		return halt
	}
	if err := f.adoptHoles(ctx, point.Description.Skips, t.next); err != nil {
		return err
	}
	if err := t.begins(extent.First); err != nil {
		return err
	}
	if extent.Next > t.next || !f.checked {
		if err := f.copyChunks(ctx, stream, point); err != nil {
			return err
		}
	}
	f.checked, t.batch.Sequences = true, f.correctSequences(point)
	offsets := offsetsOf(point, func(chunk.Offset) bool { return true })
	f.copied.forgetOthers(offsets)
	if err := f.write(ctx, t, offsets, 0); err != nil {
		return err
	}
	f.sourceBegins(extent.First)
	if err := f.source.upstreamFailure(f.stream.Name); err != nil {
		return err
	}
	f.level(began)
	return nil
}

// copyChunks reads from the mirror's last chunk on, so every round checks that the source still has it.
func (f *fromMillrace) copyChunks(ctx context.Context, stream chunk.Incarnation, point *archive.Batch) error {
	t, final := f.tail, map[chunk.LSN][]archive.Sequence{}
	for _, s := range point.Sequences {
		final[s.LSN] = append(final[s.LSN], s)
	}
	return f.source.chunks(ctx, stream, max(t.anchor(), point.Description.First), point.Description.Next, func(chunks []archive.Chunk) error {
		for i := range chunks {
			c := &chunks[i]
			if err := t.begins(c.Start()); err != nil {
				return err
			}
			if err := t.add(replication.MirrorChunk{Content: c.Content, Sequences: f.sequencesOf(c, final[c.LSN])}); err != nil {
				return err
			}
		}
		if t.next > f.seen().next { // the source continues the mirror
			f.sourceBegins(point.Description.First)
		}
		if !t.writeDue() {
			return f.submit(ctx, t)
		}
		return f.write(ctx, t, offsetsOf(point, func(o chunk.Offset) bool { return o < t.next }), 0)
	})
}

// sequencesOf returns the sequences that a chunk carries. Its marks may be lost, or use an alias that
// was defined before the worker began. So the restore point adds those whose last message is in this chunk.
func (f *fromMillrace) sequencesOf(c *archive.Chunk, final []archive.Sequence) (list []tracking.SequenceUpdate) {
	if c.MarksLost || c.Start() > f.tail.next {
		clear(f.aliases) // marks that were not seen may have redefined them
	}
	values := map[string]uint64{}
	for _, m := range c.Marks {
		if m.Reference == "" {
			m.Reference = f.aliases[m.Alias]
		} else if m.Alias != 0 {
			f.aliases[m.Alias] = m.Reference
		}
		values[m.Reference] = m.Sequence
	}
	for _, s := range final {
		values[s.Reference] = s.Sequence
	}
	delete(values, "")
	for reference, sequence := range values {
		list = append(list, tracking.SequenceUpdate{Ref: reference, Sequence: sequence})
		if c.BaseOffset >= f.tail.next {
			f.sequences[reference] = sequence
		}
	}
	return list
}

// correctSequences returns the changes after which the mirror has the restore point's sequences.
func (f *fromMillrace) correctSequences(point *archive.Batch) (changes []tracking.SequenceUpdate) {
	wanted := make(map[string]uint64, len(point.Sequences))
	for _, s := range point.Sequences {
		if has, ok := f.sequences[s.Reference]; !ok || has != s.Sequence {
			changes = append(changes, tracking.SequenceUpdate{Ref: s.Reference, Sequence: s.Sequence})
		}
		wanted[s.Reference] = s.Sequence
	}
	for reference := range f.sequences {
		if _, ok := wanted[reference]; !ok {
			changes = append(changes, tracking.SequenceUpdate{Ref: reference, Forget: true})
		}
	}
	f.sequences = wanted
	return changes
}

func offsetsOf(point *archive.Batch, wanted func(chunk.Offset) bool) map[string]replication.TrackingChange {
	offsets := map[string]replication.TrackingChange{}
	for _, o := range point.Offsets {
		if wanted(o.Offset) {
			offsets[o.Reference] = replication.TrackingChange{Reference: o.Reference, Offset: o.Offset}
		}
	}
	return offsets
}

// lookUp finds a stream of a Millrace source.
func (s *source) lookUp(ctx context.Context, name string) (chunk.Incarnation, error) {
	var stream *backup.Stream
	switch err := s.getJSON(ctx, backup.Path+"stream?"+url.Values{"vhost": {s.VHost}, "name": {name}}.Encode(), &stream); {
	case err != nil:
		return 0, err
	case stream == nil:
		return 0, errMissing
	case stream.Restoring:
		return 0, sourceFailed(errors.New("the stream is being restored"))
	}
	return stream.Incarnation, nil
}

func (s *source) batch(ctx context.Context, call string) (*archive.Batch, error) {
	body, err := s.get(ctx, backup.Path+call)
	if err != nil {
		return nil, err
	}
	batch, err := archive.DecodeBatch(body)
	if err != nil {
		return nil, sourceFailed(err)
	}
	return batch, nil
}

// restorePoint asks the source for a restore point. With starts set, its offsets include those that are
// tracking.AtStart.
func (s *source) restorePoint(ctx context.Context, stream chunk.Incarnation, starts bool) (*archive.Batch, error) {
	point, err := s.batch(ctx, fmt.Sprintf("cut?for=mirror&incarnation=%s&starts=%t", stream, starts))
	if err == nil && (point.Description == nil || point.Description.Next > chunk.CopiedOffsetMax || point.Description.First > point.Description.Next ||
		point.Description.Skips.Check() != nil) {
		return nil, sourceFailed(errors.New("its cut is malformed"))
	}
	return point, err
}

func (s *source) restorePointByName(ctx context.Context, name string) (*archive.Batch, error) {
	stream, err := s.lookUp(ctx, name)
	if err != nil {
		return nil, err
	}
	return s.restorePoint(ctx, stream, false)
}

// chunks passes the chunks between two offsets to use. It fetches the next batch while use runs.
func (s *source) chunks(ctx context.Context, stream chunk.Incarnation, from, to chunk.Offset, use func([]archive.Chunk) error) (err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	fetched := make(chan []archive.Chunk)
	var failure error
	go func() {
		defer close(fetched)
		for from < to && failure == nil {
			select {
			case s.batches <- struct{}{}:
			case <-ctx.Done():
				failure = ctx.Err()
				return
			}
			var chunks []archive.Chunk
			if chunks, failure = s.chunksAt(ctx, stream, from, to); failure == nil {
				from = chunks[len(chunks)-1].Next()
			}
			fetched <- chunks
		}
	}()
	for chunks := range fetched {
		if err == nil && len(chunks) > 0 {
			if err = use(chunks); err != nil {
				cancel()
			}
		}
		<-s.batches
	}
	if err != nil {
		return err
	}
	return failure
}

// chunksAt returns at least one chunk, of which the last ends after from.
func (s *source) chunksAt(ctx context.Context, stream chunk.Incarnation, from, to chunk.Offset) ([]archive.Chunk, error) {
	batch, err := s.batch(ctx, fmt.Sprintf("chunks?shared=true&incarnation=%s&from=%d&to=%d", stream, from, to))
	if err != nil {
		return nil, err
	}
	if n := len(batch.Chunks); n == 0 || batch.Chunks[n-1].Next() <= from {
		return nil, sourceFailed(fmt.Errorf("it no longer has offset %d", from))
	}
	return batch.Chunks, nil
}
