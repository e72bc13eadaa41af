package backups

import (
	"context"
	"errors"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// All streams of a backup end at one moment, the cutoff. No order of copying can replace that: a registry's topic
// must be no older than the records that use its schemas, Connect's offsets must be no newer than the records that
// they count, and both are just compact topics.
//
//	catalog ─▶ starts and stored offsets ─▶ ends ─▶ the cutoff's time ─▶ catalog ─▶ copy each stream up to the cutoff
//
// A message in the backup was sent before the cutoff. So whatever was confirmed before that has an earlier timestamp, and
// its stream is in the second catalog. Only this depends on the clocks' agreement. The ends are noted in a pass of their
// own, so that under any clocks the backup has all that a consumer had published when it stored its offset.
//
// Mirrors are not cut. Their timestamps are the source's, and each has its own lag.

// cutoffPause lets the millisecond of the cutoff pass. A later message with the same timestamp would be in the
// backup or not, depending on when its stream is copied.
const cutoffPause = 2 * time.Millisecond

// backupCutoff is the moment at which a backup ends.
type backupCutoff struct {
	time chunk.Timestamp
	// ends has an entry for each stream of the first catalog. That is nil unless its leader has named its end.
	ends map[chunk.Incarnation]*archive.Cutoff
}

// takeCutoff notes the end of each stream whose leader has given its early offsets. The answers carry the cluster's time.
func (s *session) takeCutoff(ctx context.Context, streams []backup.Stream) (*backupCutoff, error) {
	ends := make([]*archive.Cutoff, len(streams))
	err := s.each(ctx, len(streams), func(ctx context.Context, s *session, i int) error {
		stream := &streams[i]
		if stream.Mirror || !s.early[stream.Incarnation].led {
			return nil
		}
		point, from, err := s.earlyRestorePoint(ctx, stream)
		if errors.Is(err, errNoAnswer) {
			return about(stream.VHost, stream.Name, err)
		}
		if err == nil && from == nil {
			d := point.Description
			ends[i] = &archive.Cutoff{Time: chunk.Timestamp(d.Time.UnixMilli()), Next: d.Next, Sequences: point.Sequences}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	wait.Sleep(ctx, cutoffPause)
	return cutoffAfter(streams, ends), ctx.Err()
}

// cutoffAfter returns the earliest cutoff that is after all noted ends. Without any, it leaves nothing out.
func cutoffAfter(streams []backup.Stream, ends []*archive.Cutoff) *backupCutoff {
	c := &backupCutoff{ends: make(map[chunk.Incarnation]*archive.Cutoff, len(streams))}
	for i, end := range ends {
		c.ends[streams[i].Incarnation] = end
		if end != nil {
			c.time = max(c.time, end.Time)
		}
	}
	if c.time == 0 {
		c.time = archive.Forever
	}
	return c
}

// of returns where a stream ends, or nil if it is copied whole. That is so for a mirror, for the export of a
// single stream, and for a stream that has missed the cutoff, because the time alone could drop confirmed messages.
func (c *backupCutoff) of(stream *backup.Stream) *archive.Cutoff {
	if c == nil || stream.Mirror || c.missed(stream) {
		return nil
	}
	cutoff := archive.Cutoff{} // the stream is newer than the backup
	if end := c.ends[stream.Incarnation]; end != nil {
		cutoff = *end
	}
	cutoff.Time = c.time
	return &cutoff
}

// missed reports whether a stream should be cut, but had no leader or was being restored when the ends were noted.
func (c *backupCutoff) missed(stream *backup.Stream) bool {
	if c == nil || stream.Mirror {
		return false
	}
	end, existed := c.ends[stream.Incarnation]
	return existed && end == nil
}
