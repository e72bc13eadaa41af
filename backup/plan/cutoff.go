package plan

import (
	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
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

// Cutoff is the moment at which a backup ends.
type Cutoff struct {
	time chunk.Timestamp
	// ends has an entry for each stream of the first catalog. That is nil unless its leader has named its end.
	ends map[chunk.Incarnation]*archive.Cutoff
}

// CutoffAfter returns the earliest cutoff that is after all noted ends. Without any, it leaves nothing out.
func CutoffAfter(streams []backup.Stream, ends []*archive.Cutoff) *Cutoff {
	c := &Cutoff{ends: make(map[chunk.Incarnation]*archive.Cutoff, len(streams))}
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

// Of returns where a stream ends, or nil if it is copied whole. That is so for a mirror, for the export of a
// single stream, and for a stream that has missed the cutoff, because the time alone could drop confirmed messages.
func (c *Cutoff) Of(stream *backup.Stream) *archive.Cutoff {
	if c == nil || stream.Mirror || c.Missed(stream) {
		return nil
	}
	cutoff := archive.Cutoff{} // the stream is newer than the backup
	if end := c.ends[stream.Incarnation]; end != nil {
		cutoff = *end
	}
	cutoff.Time = c.time
	return &cutoff
}

// Missed reports whether a stream should be cut, but had no leader or was being restored when the ends were noted.
func (c *Cutoff) Missed(stream *backup.Stream) bool {
	if c == nil || stream.Mirror {
		return false
	}
	end, existed := c.ends[stream.Incarnation]
	return existed && end == nil
}

// CopyPhases returns the indexes of the streams in the phases in which a backup copies them. Purged and overtaken streams go
// first. That leaves little time for their deletions, and little to repeat after one.
func CopyPhases(streams []backup.Stream, overtaken map[chunk.Incarnation]bool) (phases [2][]int) {
	for i := range streams {
		if streams[i].Purged || overtaken[streams[i].Incarnation] {
			phases[0] = append(phases[0], i)
		} else {
			phases[1] = append(phases[1], i)
		}
	}
	return phases
}
