package backups

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
)

// A backup usually ends each stream where it stands when its copy begins. That does not suit the programs that keep
// their state in compact topics, because two topics' ends could be hours apart:
//
//	program                   its compact topic has           if that topic is    a restored program
//	a source, Kafka Streams   what it has written elsewhere   newer than others   never writes the lost records
//	a schema registry         the schemas of other records    older than others   can't decode those records
//
// No order of copying suits both. So beside a compact topic, a backup fixes all ends before it copies anything. It takes
// the compact topics' first, which is safe for the first row, and leaves the second only the moment in between.

// fixedEnds holds a restore point for each stream that had a leader, by incarnation. Each is used once, so an export that
// starts over takes a new one.
type fixedEnds struct{ points sync.Map }

// take returns nil if the stream has no fixed end. e may be nil.
func (e *fixedEnds) take(stream *backup.Stream) *archive.Batch {
	if e == nil {
		return nil
	}
	point, _ := e.points.LoadAndDelete(stream.Incarnation)
	batch, _ := point.(*archive.Batch)
	return batch
}

// listAndFixEnds returns the catalog to save. After the ends of compact topics it lists the streams again, because a
// source's position may cover a topic that it has just created.
func (s *session) listAndFixEnds(ctx context.Context, skip []string) (backup.Catalog, error) {
	s.ends = nil
	all, err := s.catalogOrStale(ctx)
	if err != nil || s.dryRun || !slices.ContainsFunc(all.Streams, func(stream backup.Stream) bool { return stream.Compact }) {
		return all, err
	}
	s.ends = new(fixedEnds)
	if err := s.fixEnds(ctx, &all, skip, true); err != nil {
		return all, err
	}
	if all, err = s.catalogOrStale(ctx); err != nil {
		return all, err
	}
	return all, s.fixEnds(ctx, &all, skip, false)
}

// fixEnds passes over a stream that fails or has no leader, because its export deals with that.
func (s *session) fixEnds(ctx context.Context, all *backup.Catalog, skip []string, onlyCompact bool) error {
	skip = withPartitions(all, skip)
	return s.each(ctx, len(all.Streams), func(ctx context.Context, s *session, i int) error {
		stream := &all.Streams[i]
		_, isFixed := s.ends.points.Load(stream.Incarnation)
		waits := onlyCompact && !stream.Compact
		if isFixed || waits || isLeftOut(stream, skip) {
			return nil
		}
		from, err := s.awaitSource(ctx, stream)
		if errors.Is(err, errNoAnswer) {
			return about(stream.VHost, stream.Name, err)
		}
		if err != nil || from != nil {
			return nil
		}
		if point, err := s.restorePoint(ctx, stream); err == nil {
			s.ends.points.Store(stream.Incarnation, point)
		}
		return nil
	})
}

// copyTurns returns the indexes of the streams in the turns in which a backup copies them.
//
//  1. Compact topics. If retention overtakes such a copy, it starts over with a later end, so it should not wait long.
//  2. Purged streams. That leaves their clients little time to delete records, and little to repeat if they do.
//  3. All others.
func copyTurns(streams []backup.Stream) (turns [3][]int) {
	for i := range streams {
		switch {
		case streams[i].Compact:
			turns[0] = append(turns[0], i)
		case streams[i].Purged:
			turns[1] = append(turns[1], i)
		default:
			turns[2] = append(turns[2], i)
		}
	}
	return turns
}
