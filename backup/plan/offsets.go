package plan

import (
	"cmp"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/segstore/chunk"
)

// EarlyOffsets holds the stored offsets from before a backup has read any stream's end. All that a consumer
// had published when it stored such an offset is in the backup. A stream without an entry is newer.
type EarlyOffsets map[chunk.Incarnation]*Early

// Early is one stream's part of EarlyOffsets. It is zero if the stream could not be read.
type Early struct {
	Led    bool // its leader has given the offsets
	known  bool
	list   []archive.Offset
	first  chunk.Offset   // of the stream at that time
	starts archive.Starts // from before list
	// atRewindPoint means that list is a mirror's complete rewind point.
	atRewindPoint bool
}

// EarlyOf takes the offsets from a restore point. The caller has read stream before that.
func EarlyOf(stream *backup.Stream, point *archive.Batch, led bool) Early {
	d := point.Description
	return Early{Led: led, known: true, list: d.RewindPoint.Rewind(point.Offsets, 0), first: d.First, starts: stream.Starts, atRewindPoint: d.RewindPoint.Complete()}
}

// Save returns the stored offsets for a file that begins at first, and the consumers that it can't move back far enough.
// The starts were read before those offsets, so they hide no record that a rewound consumer needs.
//
// The export of a single stream has no early offsets, and keeps the newest. The caller has read stream before those.
func (e EarlyOffsets) Save(stream *backup.Stream, newest []archive.Offset, first chunk.Offset) (_ []archive.Offset, _ archive.Starts, overtaken []string) {
	early := cmp.Or(e[stream.Incarnation], &Early{known: true}) // a newer stream had no offsets
	if e == nil || !early.known {
		return newest, stream.Starts, nil
	}
	return archive.Lower(newest, early.list, first), early.starts, archive.Overtaken(newest, early.list, early.first, first)
}

// Aligns reports whether a stream's saved offsets are no newer than any saved stream. A mirror needs a complete
// rewind point for that, because each mirror has its own lag.
func (e EarlyOffsets) Aligns(stream *backup.Stream) bool {
	early := e[stream.Incarnation]
	if stream.Mirror {
		return early != nil && early.atRewindPoint
	}
	return early == nil || early.known
}
