package plan

import (
	"math/bits"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// CompactKind says what a piece of compaction does.
type CompactKind uint8

const (
	// CompactNone: nothing is worth it now.
	CompactNone CompactKind = iota
	// CompactDrop: one segment loses its tracking: the stored offsets and publisher sequences in
	// control chunks and in the trailers of user chunks.
	CompactDrop
	// CompactMerge: neighbours without tracking become one segment.
	CompactMerge
)

func (k CompactKind) String() string { return [...]string{"none", "drop", "merge"}[k] }

const (
	// Dropping dropBytesMin is always worth it, however much must be copied.
	dropBytesMin = 64 << 20
	// mergeSegmentsMin is the shortest run of small segments that is merged. So each byte is
	// rewritten only a few times.
	mergeSegmentsMin = 4
	// mergeSegmentsMax and mergeLinesMax bound one merge's record.
	mergeSegmentsMax = 4096
	mergeLinesMax    = 16_384

	// What TrackingBound is made of: 5 % of user bytes, nine snapshots and 4 MiB.
	boundUserShare     = 20
	boundSnapshots     = 9
	boundBytes         = 4 << 20
	pressingQuarters   = 3
	boundQuarters      = 4
	freeForEachKeptMin = 2
)

// CompactInput holds a log's segments, with the active one last, and how far the log is
// committed and durable.
type CompactInput struct {
	Segments []manifest.Summary
	// Active tells that the last of Segments is unsealed.
	Active bool
	// Compaction relies only on snapshots at or below both Commit and Durable (rule E2 in
	// replication/PROTOCOL.md).
	Commit, Durable chunk.LSN
	// SegmentBytes are the user bytes of a full segment.
	SegmentBytes int64
	// FreeBytes may still be written to the disk.
	FreeBytes uint64
	// Unreadable, if set, marks the damaged segments. Compaction never touches them.
	Unreadable []bool
}

// Compaction says what to do with Segments[From:To], and what that costs and frees.
type Compaction struct {
	Kind     CompactKind
	From, To int
	// KeptBytes go to the new file; DroppedBytes don't.
	KeptBytes, DroppedBytes int64
	// Until is set with CompactNone. The answer may change once the commit and the durable
	// tail reach it. If it is 0, only a new segment or Spare changes the answer.
	Until chunk.LSN
	// Spare is set with CompactNone. It is how many more bytes of tracking the log can take before
	// compaction becomes urgent. It is 0 if compaction has nothing to drop.
	Spare int64
}

// Compact returns the next job that is worth the work. It prefers the job that frees the
// most for each copied byte. It merges only when nothing is left to drop.
func Compact(in *CompactInput) Compaction {
	n, until := compactable(in)
	if c := bestDrop(in, n); c.Kind != CompactNone {
		return c
	}
	if from, to := nextRun(in, n, without); from < to {
		c := Compaction{Kind: CompactMerge, From: from, To: to}
		for i := from; i < to; i++ {
			c.KeptBytes += keptBytes(&in.Segments[i])
		}
		return c
	}
	return Compaction{Until: until, Spare: growthUntilUrgent(in, n)}
}

// growthUntilUrgent returns how much tracking may grow before compaction becomes urgent, or 0 if growth
// changes nothing.
func growthUntilUrgent(in *CompactInput, n int) int64 {
	if TrackingBytes(in.Segments[:n]) == 0 {
		return 0
	}
	return max(targetBound(in.Segments)/boundQuarters*pressingQuarters+1-TrackingBytes(in.Segments), 0)
}

// Droppable returns how many bytes compaction could drop now, whether it is
// worth the work or not.
func Droppable(in *CompactInput) (n int64) {
	DroppableBy(in, func(_ int, bytes int64) { n += bytes })
	return n
}

// DroppableBy calls a function with the index and the droppable bytes of each segment that
// has any.
func DroppableBy(in *CompactInput, each func(segment int, bytes int64)) {
	most, _ := compactable(in)
	for i := range most {
		if n := droppable(&in.Segments[i]); n > 0 && in.readable(i) {
			each(i, n)
		}
	}
}

// TrackingBytes returns what stored offsets take on disk.
func TrackingBytes(segments []manifest.Summary) (n int64) {
	for i := range segments {
		n += segments[i].TrackingBytes()
	}
	return n
}

// TrackingBound returns the disk space that stored offsets may take: 5 % of user bytes, or
// nine snapshots and 4 MiB if that is more. It uses the largest complete snapshot on disk.
// The newest may be smaller, but an older one stays until two newer ones exist.
func TrackingBound(segments []manifest.Summary) int64 {
	var user, largest int64
	for i := range segments {
		user += segments[i].UserBytes
		largest = max(largest, snapshotOf(&segments[i]))
	}
	return bound(user, largest)
}

// targetBound is the bound that compaction works towards. It uses the newest complete snapshot.
func targetBound(segments []manifest.Summary) int64 {
	var user, newest int64
	for i := range segments {
		user += segments[i].UserBytes
		if segments[i].Snapshot.Last.LSN != 0 {
			newest = snapshotOf(&segments[i])
		}
	}
	return bound(user, newest)
}

func bound(user, snapshot int64) int64 {
	return max(user/boundUserShare, boundSnapshots*snapshot+boundBytes)
}

// snapshotOf returns the bytes of stored offsets in a segment's snapshot, 0 if it
// has no complete one.
func snapshotOf(s *manifest.Summary) int64 {
	if s.Snapshot.Last.LSN == 0 {
		return 0
	}
	return s.SnapshotBytes - s.SequenceBytes.Snapshot
}

// isNearBound tells whether tracking is so near to a bound that work is due.
func isNearBound(tracking, bound int64) bool { return tracking > bound/boundQuarters*pressingQuarters }

// HeldTracking returns the bytes of stored offsets from the second newest complete snapshot
// on. Compaction can't drop them before another snapshot is written. It also returns the
// bound for those segments alone, because retention may remove all others. That bound uses
// the newest snapshot, or the largest possible next one if that is smaller.
func HeldTracking(sealed []manifest.Summary, active *manifest.Summary, next int64) (tracking, most int64) {
	var user, newest int64
	s := active
	complete := 0
	for i := len(sealed); ; s = &sealed[i] {
		user += s.UserBytes
		tracking += s.TrackingBytes()
		if s.Snapshot.Last.LSN != 0 {
			complete++
			if complete == 1 {
				newest = snapshotOf(s)
			}
		}
		i--
		if i < 0 || complete == 2 {
			return tracking, bound(user, min(newest, next))
		}
	}
}

// compactable counts the segments before the second newest snapshot that is complete,
// committed and durable (E2). Their tracking is superseded, with one snapshot to spare.
// until is the end of the oldest snapshot that is not yet committed and durable.
func compactable(in *CompactInput) (n int, until chunk.LSN) {
	safe := min(in.Commit, in.Durable)
	complete := 0
	for i := len(in.Segments) - 1; i >= 0; i-- {
		switch last := in.Segments[i].Snapshot.Last.LSN; {
		case last == 0:
		case last > safe:
			until = last
		case complete == 0:
			complete++
		default:
			return i, until
		}
	}
	return 0, until
}

func (in *CompactInput) readable(i int) bool { return len(in.Unreadable) == 0 || !in.Unreadable[i] }

// hasFreeSpace reports whether the disk has twice the space that a job's new file needs.
func (in *CompactInput) hasFreeSpace(kept int64) bool {
	return uint64(kept)*freeForEachKeptMin <= in.FreeBytes
}

// keptBytes returns the bytes of a segment that stay: user chunks without trailers.
func keptBytes(s *manifest.Summary) int64 {
	return chunk.StorageHeaderLength*int64(s.UserChunks) + s.UserBytes + s.FilterBytes
}

func droppable(s *manifest.Summary) int64 { return s.Size - keptBytes(s) }

func without(s *manifest.Summary) bool { return droppable(s) == 0 }

// bestDrop returns the segment whose tracking should go next. Among those worth the work, it
// frees the most for each copied byte.
func bestDrop(in *CompactInput, n int) (best Compaction) {
	pressed := isNearBound(TrackingBytes(in.Segments), targetBound(in.Segments))
	// Tracking in the way of a merge goes too.
	from, to := nextRun(in, n, func(s *manifest.Summary) bool { return true })
	for i := range n {
		s := &in.Segments[i]
		drop := droppable(s)
		keep := keptBytes(s)
		if drop == 0 || !in.readable(i) || !in.hasFreeSpace(keep) {
			continue
		}
		worth := 2*drop >= s.Size || drop >= dropBytesMin ||
			pressed && s.TrackingBytes() > 0 || from <= i && i < to
		if worth && (best.Kind == CompactNone || freesMorePerByte(drop, keep, best.DroppedBytes, best.KeptBytes)) {
			best = Compaction{Kind: CompactDrop, From: i, To: i + 1, KeptBytes: keep, DroppedBytes: drop}
		}
	}
	return best
}

// freesMorePerByte reports whether the first job frees more for each byte that it copies.
func freesMorePerByte(drop, keep, otherDrop, otherKeep int64) bool {
	hi, lo := bits.Mul64(uint64(drop), uint64(otherKeep)+1)
	otherHi, otherLo := bits.Mul64(uint64(otherDrop), uint64(keep)+1)
	return hi > otherHi || hi == otherHi && lo > otherLo
}

// nextRun returns the oldest run among the first n segments that is worth merging. A run
// consists of eligible neighbours in one retention unit, which is deleted as a whole.
// Together they fill at most one segment, and none is more than half of the run. A run is
// worth merging with four segments, or at half a full segment.
//
// So a merge at least doubles the size of a byte's segment, which bounds how often the byte
// is rewritten.
func nextRun(in *CompactInput, n int, fit func(*manifest.Summary) bool) (from, to int) {
	for from = 0; from < n; from++ {
		to = from
		var user, most, keep int64
		lines := 0
		for i := from; i < n && i-from < mergeSegmentsMax; i++ {
			s := &in.Segments[i]
			user += s.UserBytes
			most = max(most, s.UserBytes)
			keep += keptBytes(s)
			lines += len(s.Lines)
			if i > from && s.UnitStart || !in.readable(i) || !fit(s) || user > in.SegmentBytes || lines > mergeLinesMax || !in.hasFreeSpace(keep) {
				break
			}
			count := i - from + 1
			if count > 1 && 2*most <= user && (count >= mergeSegmentsMin || 2*user >= in.SegmentBytes) {
				to = i + 1
			}
		}
		if to > from {
			return from, to
		}
	}
	return n, n
}
