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
	// DroppedBytes have been gained by compaction since the log was opened.
	DroppedBytes int64
}

// SegmentFigures adds the figures that cost more to compute.
type SegmentFigures struct {
	SegmentInfo
	IndexBytes int64
	// DroppableBytes could be gained by compaction now, whether it is worth the
	// work or not.
	DroppableBytes int64
}

// SegmentFigures describes all segments from the log start on, for operators.
func (l *Log) SegmentFigures() []SegmentFigures {
	l.reloading.RLock()
	infos, segments := l.describe()
	l.reloading.RUnlock()
	list := make([]SegmentFigures, len(infos))
	for i := range infos {
		list[i].SegmentInfo, list[i].IndexBytes = infos[i], segments[i].indexSize()
	}
	plan.DroppableBy(l.Compaction.droppableInput(infos), func(i int, bytes int64) { list[i].DroppableBytes = bytes })
	return list
}

// Segments describes all segments from the log start on.
func (l *Log) Segments() []SegmentInfo {
	l.reloading.RLock()
	defer l.reloading.RUnlock()
	infos, _ := l.describe()
	return infos
}

// describe returns the descriptions and their segments. The caller holds reloading.
func (l *Log) describe() ([]SegmentInfo, []*segment) {
	l.mu.Lock()
	defer l.mu.Unlock()
	segments := l.layout.Load().segments
	infos := make([]SegmentInfo, 0, len(segments))
	for _, s := range segments {
		info := SegmentInfo{Damage: s.knownDamage(), DroppedBytes: s.dropped.Load()}
		if sealed := s.summary.Load(); sealed != nil {
			info.Summary, info.Sealed = *sealed, true
		} else {
			info.Summary = l.summary
		}
		infos = append(infos, info)
	}
	return infos, segments
}

// Stats describes a log in figures. Bytes are those of chunks on disk.
type Stats struct {
	Tail, Durable chunk.Tail
	Commit        chunk.LSN
	First, Next   chunk.Offset
	Segments      int
	// Records counts messages. It comes from the summaries, without I/O.
	Records       uint64
	UserChunks    uint64
	UserBytes     int64
	TrailerBytes  int64
	FilterBytes   int64
	DeltaBytes    int64
	SnapshotBytes int64
	// SequenceBytes is the part of TrailerBytes and SnapshotBytes that publishers'
	// sequences take; TrackingBytes is what stored offsets take (F7).
	SequenceBytes int64
	TrackingBytes int64
	// TrackingBound is what TrackingBytes may be at most: see plan.TrackingBound.
	TrackingBound int64
	DiskBytes     int64
	IndexBytes    int64 // in files beside the segments, and in memory for the active one
	Compaction    CompactionStats
	// Damaged counts segments that are known to be damaged, Repaired those
	// that were fetched from another replica since the log was opened.
	Damaged  int
	Repaired uint64
	// Err is what Log.Err tells.
	Err error
}

// Stats returns the current figures.
func (l *Log) Stats() Stats {
	commit, first := l.Commit(), l.First() // before the tail, which they must not pass
	l.reloading.RLock()
	infos, segments := l.describe()
	l.mu.Lock()
	st := Stats{Tail: l.tail, Durable: l.durable, Next: l.next, Repaired: l.Integrity.repaired, Err: l.err()}
	l.mu.Unlock()
	l.reloading.RUnlock()
	st.Commit, st.First, st.Segments = commit, first, len(infos)
	st.Compaction = l.Compaction.statsOf(infos)
	summaries := make([]manifest.Summary, len(infos))
	for i := range infos {
		s := &infos[i]
		summaries[i] = s.Summary
		if s.Damage != nil {
			st.Damaged++
		}
		st.Records += s.Records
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
	st.TrackingBound = plan.TrackingBound(summaries)
	return st
}
