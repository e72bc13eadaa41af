package wal

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
)

// A sync writes all unsynced bytes of its file, and the log's own syncs queue behind them on the disk. If a
// stream's records waited for the checkpoint, that would be up to a whole file of the log. Pacing only the
// checkpoint would not do, because a large chunk or a full segment syncs the stream's file too.
//
// So a stream is written back early, as soon as it has gathered busyBytes. That is the checkpoint's own
// write-back, and the checkpoint does not repeat it. The records stay in the log until their file is emptied.

// busyBytes takes a disk about a millisecond to write.
const busyBytes = 256 << 10

// overloadShare is the part of a file that may fill during one write-back. Beyond it the disk can't keep
// write-backs small anyway, and their additional syncs would only let the log fill up.
const overloadShare = 8

// busyStreams queues the streams that are due for an early write-back. Log.mu guards it.
type busyStreams struct {
	bytesMin int64
	queue    []chunk.Incarnation // each stream at most once
	// offered counts the bytes of all records, refused ones too, since Checkpoint began its last step.
	offered int64
	// overloaded stops early write-backs until a checkpoint shows that the disk keeps up again.
	overloaded bool
}

// enqueueIfDue counts a new record of a stream, and reports whether that has made the stream due.
func (b *busyStreams) enqueueIfDue(s *stream, r *Record) (due bool) {
	wasDue := s.gathered >= b.bytesMin
	s.gathered += int64(r.length())
	if wasDue || s.gathered < b.bytesMin {
		return false
	}
	b.queue = slices.DeleteFunc(b.queue, func(inc chunk.Incarnation) bool { return inc == r.Stream })
	b.queue = append(b.queue, r.Stream)
	return true
}

// pruneAndPeek drops the streams that were written back meanwhile, and returns the one that has waited longest.
func (b *busyStreams) pruneAndPeek(streams index) (_ chunk.Incarnation, found bool) {
	b.queue = slices.DeleteFunc(b.queue, func(inc chunk.Incarnation) bool {
		return streams[inc] == nil || streams[inc].gathered < b.bytesMin
	})
	if len(b.queue) == 0 || b.overloaded {
		return 0, false
	}
	return b.queue[0], true
}
