package backups

import (
	"context"
	"errors"
	"slices"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// earlyOffsets holds the stored offsets from before a backup has read any stream's end. All that a consumer
// had published when it stored such an offset is in the backup. A stream without an entry is newer.
type earlyOffsets map[chunk.Incarnation]*streamOffsets

type streamOffsets struct {
	known  bool
	led    bool // its leader has given them
	list   []archive.Offset
	first  chunk.Offset   // of the stream at that time
	starts archive.Starts // from before list
	// atRewindPoint means that list is a mirror's complete rewind point.
	atRewindPoint bool
}

// readEarlyOffsets passes over a stream that fails, because its export deals with that.
func (s *session) readEarlyOffsets(ctx context.Context, all *backup.Catalog, skip []string) (earlyOffsets, error) {
	skip = withPartitions(all, skip)
	early := earlyOffsets{}
	for _, stream := range all.Streams {
		early[stream.Incarnation] = new(streamOffsets)
	}
	return early, s.each(ctx, len(all.Streams), func(ctx context.Context, s *session, i int) error {
		stream := &all.Streams[i]
		if stream.Restoring || slices.Contains(skip, shortName(stream)) || slices.Contains(skip, fullName(stream)) {
			return nil
		}
		point, from, err := s.earlyRestorePoint(ctx, stream)
		if errors.Is(err, errNoAnswer) {
			return about(stream.VHost, stream.Name, err)
		}
		if err == nil {
			rewindPoint := point.Description.RewindPoint
			*early[stream.Incarnation] = streamOffsets{
				known: true, led: from == nil, list: rewindPoint.Rewind(point.Offsets, 0), first: point.Description.First, starts: stream.Starts,
				atRewindPoint: rewindPoint.Complete(),
			}
		}
		return nil
	})
}

// earlyRestorePoint asks the leader, or else the surviving copy that it returns too.
func (s *session) earlyRestorePoint(ctx context.Context, stream *backup.Stream) (point *archive.Batch, from *survivor, err error) {
	from, err = s.awaitSource(ctx, stream)
	if err == nil && from == nil {
		point, err = s.restorePointAt(ctx, pathOf("cut", stream)+"&checkpoint=true")
	} else if err == nil {
		point, err = s.survivorRestorePoint(ctx, stream, from)
	}
	return point, from, err
}

// lower returns the stored offsets for a file that begins at first. The export of a single stream has
// no early offsets, and keeps the newest.
func (e earlyOffsets) lower(stream *backup.Stream, newest []archive.Offset, first chunk.Offset) []archive.Offset {
	switch early := e[stream.Incarnation]; {
	case e == nil:
	case early == nil:
		return archive.Lower(newest, nil, first)
	case early.known:
		return archive.Lower(newest, early.list, first)
	}
	return newest
}

// overtaken names the consumers that lower can't move back far enough.
func (e earlyOffsets) overtaken(stream *backup.Stream, newest []archive.Offset, first chunk.Offset) []string {
	switch early := e[stream.Incarnation]; {
	case e == nil:
	case early == nil:
		return archive.Overtaken(newest, nil, 0, first)
	case early.known:
		return archive.Overtaken(newest, early.list, early.first, first)
	}
	return nil
}

// starts returns the starts that go with the result of lower. They were read before those offsets, so they hide no record
// that a rewound consumer needs. The caller has read stream before the newest offsets.
func (e earlyOffsets) starts(stream *backup.Stream) archive.Starts {
	switch early := e[stream.Incarnation]; {
	case e == nil:
	case early == nil:
		return archive.Starts{}
	case early.known:
		return early.starts
	}
	return stream.Starts
}

// aligns reports whether a stream's saved offsets are no newer than any saved stream. A mirror needs a complete
// rewind point for that, because each mirror has its own lag.
func (e earlyOffsets) aligns(stream *backup.Stream) bool {
	early := e[stream.Incarnation]
	if stream.Mirror {
		return early != nil && early.atRewindPoint
	}
	return early == nil || early.known
}
