package backups

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/backup/plan"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file reads the stored offsets and the ends of all streams before a backup copies any. plan.Cutoff says why.

func (s *session) readEarlyOffsets(ctx context.Context, all *backup.Catalog, skip []string) (plan.EarlyOffsets, error) {
	skip = plan.SkippedNames(all, skip)
	early := plan.EarlyOffsets{}
	for _, stream := range all.Streams {
		early[stream.Incarnation] = new(plan.Early)
	}
	return early, s.each(ctx, len(all.Streams), func(ctx context.Context, s *session, i int) error {
		stream := &all.Streams[i]
		if stream.Restoring || slices.ContainsFunc(skip, plan.KeyOf(stream.VHost, stream.Name).IsCalled) {
			return nil
		}
		point, led, err := s.earlyRestorePoint(ctx, stream)
		if point != nil {
			*early[stream.Incarnation] = plan.EarlyOf(stream, point, led)
		}
		return err
	})
}

// cutoffPause lets the millisecond of the cutoff pass. A later message with the same timestamp would be in the
// backup or not, depending on when its stream is copied.
const cutoffPause = 2 * time.Millisecond

// takeCutoff notes the end of each stream whose leader has given its early offsets. The answers carry the cluster's time.
func (s *session) takeCutoff(ctx context.Context, streams []backup.Stream) (*plan.Cutoff, error) {
	ends := make([]*archive.Cutoff, len(streams))
	err := s.each(ctx, len(streams), func(ctx context.Context, s *session, i int) error {
		stream := &streams[i]
		if stream.Mirror || !s.early[stream.Incarnation].Led {
			return nil
		}
		point, led, err := s.earlyRestorePoint(ctx, stream)
		if led {
			d := point.Description
			ends[i] = &archive.Cutoff{Time: chunk.Timestamp(d.Time.UnixMilli()), Next: d.Next, Sequences: point.Sequences}
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	wait.Sleep(ctx, cutoffPause)
	return plan.CutoffAfter(streams, ends), ctx.Err()
}

// earlyRestorePoint asks the leader, or else the best surviving copy. It returns no point for a stream that fails, because
// its export deals with that, and an error only if the cluster does not answer.
func (s *session) earlyRestorePoint(ctx context.Context, stream *backup.Stream) (point *archive.Batch, led bool, _ error) {
	from, err := s.awaitSource(ctx, stream)
	if err == nil && from == nil {
		point, err = s.restorePointAt(ctx, pathOf("cut", stream)+"&checkpoint=true")
	} else if err == nil {
		point, err = s.survivorRestorePoint(ctx, stream, from)
	}
	switch {
	case errors.Is(err, errNoAnswer):
		return nil, false, about(stream.VHost, stream.Name, err)
	case err != nil:
		return nil, false, nil
	}
	return point, from == nil, nil
}
