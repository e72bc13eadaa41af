package plan

import (
	"math/bits"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
)

// Compaction keeps stored offsets from filling the disk. Retention can't do that, because it counts
// only messages: a quiet stream with busy consumers would grow for ever.
//
// Stored offsets and publishers' sequences are together called tracking. Each segment but a
// stream's first begins with a snapshot S of all tracking. Later changes follow as delta chunks d,
// or in the trailers t of chunks with messages M. A snapshot supersedes all tracking before it:
//
//	before   [S1 Mt d] [S2 d d] [S3 d d] [S4 d Mt] [S5 Mt d] [S6 d …
//	         ╰──────────── compactable ──────────╯ ╰───── held ─────
//	drops    [M]       []       []       [M]       [S5 Mt d] [S6 d …
//	merge    [M M]                                 [S5 Mt d] [S6 d …
//
// It is not safe to drop everything before the newest snapshot. An election may truncate a snapshot
// that is not committed, and damage may destroy one that is. So compaction stops at the second
// newest snapshot that is committed and durable (rule E2 in replication/PROTOCOL.md).
//
// Compaction therefore can't free the held bytes. When they pass three quarters of the bound (see
// bound), Roll begins a segment, whose snapshot makes an older segment compactable. Such rolls
// leave many small files, which merges join (see nextRun).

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
	// Unreadable, if set, marks the segments that are damaged or in another job. Compaction never touches them.
	Unreadable []bool
	// Unmergeable counts the first segments, which a round of the cleaner needs as they are.
	Unmergeable int
}

// LeaveAlone marks a segment as Unreadable.
func (in *CompactInput) LeaveAlone(i int) {
	if in.Unreadable == nil {
		in.Unreadable = make([]bool, len(in.Segments))
	}
	in.Unreadable[i] = true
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
	if from, to := nextRun(in, n, hasNoTracking); from < to {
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

// bound returns the most that stored offsets may take on disk, given the bytes of the messages and
// the size of a snapshot (invariant I22 in integration/INVARIANTS.md).
//
// A share of the messages is not enough, because a stream may have none and still needs snapshots.
// Roll ends a segment of such a stream once its deltas exceed both its snapshot and, by default,
// 1 MiB. The last delta may name every consumer, so a segment can grow to about three snapshots.
// Two segments are held, and the older one can go only after the next snapshot is committed. That
// makes up to seven snapshots. The 4 MiB cover the deltas where snapshots are small.
//
// Nine thus has a margin, and is not the least that works. Rolls and drops begin at three quarters
// of the bound, so a somewhat lower number only makes them come sooner, at the cost of more
// writing. Three is too few, because each roll leaves three snapshots on disk, with deltas between
// them. Check a new number with FULL=1 and TestOvertake_adversaries in integration/overtake.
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

func hasNoTracking(s *manifest.Summary) bool { return droppable(s) == 0 }

// bestDrop returns the segment among the first n whose tracking should go next. Among those worth
// the work, it frees the most for each copied byte.
//
// A drop copies a segment's messages to a new file. Dropping as early as possible could therefore
// rewrite hundreds of megabytes to free a few bytes. So tracking stays until its drop is cheap,
// frees a lot, is needed to keep the bound, or allows a merge.
func bestDrop(in *CompactInput, n int) (best Compaction) {
	nearBound := isNearBound(TrackingBytes(in.Segments), targetBound(in.Segments))
	// A merge takes only segments without tracking, so find the run that could merge after drops.
	from, to := nextRun(in, n, func(s *manifest.Summary) bool { return true })
	for i := range n {
		s := &in.Segments[i]
		drop := droppable(s)
		keep := keptBytes(s)
		if drop == 0 || !in.readable(i) || !in.hasFreeSpace(keep) {
			continue
		}
		cheap := 2*drop >= s.Size // it frees at least as much as it copies
		large := drop >= dropBytesMin
		urgent := nearBound && s.TrackingBytes() > 0 // sequences don't count towards the bound
		blocksMerge := from <= i && i < to
		worthwhile := cheap || large || urgent || blocksMerge
		better := best.Kind == CompactNone || freesMorePerByte(drop, keep, best.DroppedBytes, best.KeptBytes)
		if worthwhile && better {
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
	for from = in.Unmergeable; from < n; from++ {
		to = from
		var user, most, keep int64
		lines := 0
		for i := from; i < n && i-from < mergeSegmentsMax; i++ {
			s := &in.Segments[i]
			user += s.UserBytes
			most = max(most, s.UserBytes)
			keep += keptBytes(s)
			lines += len(s.Lines)
			entersNextUnit := i > from && s.UnitStart
			tooLarge := user > in.SegmentBytes || lines > mergeLinesMax || !in.hasFreeSpace(keep)
			if entersNextUnit || tooLarge || !in.readable(i) || !fit(s) {
				break
			}
			count := i - from + 1
			doubles := count > 1 && 2*most <= user
			longEnough := count >= mergeSegmentsMin || 2*user >= in.SegmentBytes
			if doubles && longEnough {
				to = i + 1
			}
		}
		if to > from {
			return from, to
		}
	}
	return n, n
}
