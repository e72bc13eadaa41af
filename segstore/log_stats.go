package segstore

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
)

// SegmentInfo describes one segment of a log.
type SegmentInfo struct {
	manifest.Summary
	Sealed bool
	// Damage is the segment's known damage, or nil.
	Damage *DamageError
	// DroppedBytes is what compaction has freed since the log was opened.
	DroppedBytes int64
}

// DetailedSegmentStats adds the stats that cost more to compute.
type DetailedSegmentStats struct {
	SegmentInfo
	IndexBytes int64
	// DroppableBytes is what compaction could free now, whether it is worth the work or not.
	DroppableBytes int64
}

// DetailedSegmentStats describes all segments from the log start on, for operators.
func (l *Log) DetailedSegmentStats() []DetailedSegmentStats {
	var infos []SegmentInfo
	var segments []*segment
	l.segments.betweenTruncations(func() { infos, segments = l.segments.describe() })
	list := make([]DetailedSegmentStats, len(infos))
	for i := range infos {
		list[i].SegmentInfo = infos[i]
		list[i].IndexBytes = segments[i].indexSize()
	}
	plan.DroppableBy(l.Compaction.droppableInput(infos), func(i int, bytes int64) { list[i].DroppableBytes = bytes })
	return list
}

// Segments describes all segments from the log start on.
func (l *Log) Segments() []SegmentInfo { return l.segments.infos() }

// Stats holds a log's statistics. Byte counts refer to chunks on disk.
type Stats struct {
	Tail, Durable chunk.Tail
	Commit        chunk.LSN
	First, Next   chunk.Offset
	Segments      int
	// Records counts messages, and GapOffsets the offsets without one. Both come from the summaries,
	// without I/O.
	Records, GapOffsets uint64
	UserChunks          uint64
	UserBytes           int64
	TrailerBytes        int64
	FilterBytes         int64
	DeltaBytes          int64
	SnapshotBytes       int64
	// SequenceBytes is the part of TrailerBytes and SnapshotBytes that publishers' sequences
	// take; TrackingBytes is what stored offsets take (rule F7 in replication/PROTOCOL.md).
	SequenceBytes int64
	TrackingBytes int64
	// TrackingBound is what TrackingBytes may be at most: see plan.TrackingBound.
	TrackingBound int64
	DiskBytes     int64
	IndexBytes    int64 // in files beside the segments, and in memory for the active one
	Compaction    CompactionStats
	// Cleaned is what Log.Cleaned tells.
	Cleaned chunk.Cleaned
	Backlog plan.Backlog
	// Damaged counts segments that are known to be damaged, Repaired those
	// that were fetched from another replica since the log was opened.
	Damaged  int
	Repaired uint64
	// Err is what Log.Err tells.
	Err error
}

// Stats returns the current stats.
func (l *Log) Stats() Stats {
	// These are read before the tail, which they must not pass.
	commit := l.Commit()
	first := l.First()
	var infos []SegmentInfo
	var segments []*segment
	var now status
	l.segments.betweenTruncations(func() {
		infos, segments = l.segments.describe()
		now = l.progress.status()
	})
	st := Stats{Tail: now.tail, Durable: now.durable, Next: now.next, Repaired: l.Integrity.repaired.Load(), Err: now.err}
	st.Commit = commit
	st.First = first
	st.Segments = len(infos)
	st.Compaction = l.Compaction.statsOf(infos)
	summaries := make([]manifest.Summary, len(infos))
	for i := range infos {
		s := &infos[i]
		summaries[i] = s.Summary
		if s.Damage != nil {
			st.Damaged++
		}
		st.Records += s.Records
		st.GapOffsets += s.GapOffsets
		st.UserChunks += s.UserChunks
		st.UserBytes += s.UserBytes
		st.TrailerBytes += s.TrailerBytes
		st.FilterBytes += s.FilterBytes
		st.DeltaBytes += s.DeltaBytes
		st.SnapshotBytes += s.SnapshotBytes
		st.SequenceBytes += s.SequenceBytes.Trailer + s.SequenceBytes.Snapshot
		st.TrackingBytes += s.TrackingBytes()
		st.DiskBytes += s.Size
		st.IndexBytes += segments[i].indexSize()
	}
	st.Cleaned = manifest.Cleaned(summaries)
	st.Backlog = l.Cleaner.Backlog()
	st.TrackingBound = plan.TrackingBound(summaries)
	return st
}
