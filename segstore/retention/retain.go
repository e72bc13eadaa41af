package retention

import (
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
)

// Policy is a stream's retention. A zero field sets no limit.
type Policy struct {
	// BytesMax bounds the user bytes that are kept.
	BytesMax int64
	// AtLeast turns BytesMax from a ceiling into a floor, as on Kafka: a unit goes only if the newer ones alone reach it.
	AtLeast bool
	// CountsOnlyCleaned makes a floor count only the units that a cleaner has finished. A busy key's old values would
	// otherwise push out a quiet key's only one.
	CountsOnlyCleaned bool
	// AgeMax, in milliseconds, bounds the age of the last user chunk of what is
	// kept.
	AgeMax int64
	// Aged is the last chunk that this node has seen in the log for longer than AgeMax, or 0. It
	// counts as expired even if its timestamp is in the future.
	Aged chunk.LSN
	Trim Trim
	// Source, if set, spares the messages that the source of a mirror still has.
	Source *Source
	// Floor is set if the stream is saved to a bucket. The log start does not pass it.
	Floor *chunk.Offset
	// Local means that the removed messages stay in the bucket, so an oversized unit need not wait.
	Local bool
}

const (
	// unitsMin is the least number of units into which a limit on size is divided.
	unitsMin = 4
	// unitBytesMin is the size of the smallest segment.
	unitBytesMin = 64 << 10
)

// UnitBytes returns the size at which a unit ends under a limit on size, which may be 0 for none.
func UnitBytes(segmentBytes, bytesMax int64) int64 {
	if bytesMax <= 0 {
		return segmentBytes
	}
	return min(segmentBytes, max(bytesMax/unitsMin, unitBytesMin))
}

// FloorUnitBytes is UnitBytes for a floor. Its units are half as large, so that a stream exceeds it by at most a
// quarter, with the heads that reachesFloor leaves out.
func FloorUnitBytes(segmentBytes, floor int64) int64 { return UnitBytes(segmentBytes, (floor+1)/2) }

// reachesFloor reports whether user bytes are enough without their chunks' heads. Kafka has no such heads, so counting them
// would keep fewer records than it does.
func (p *Policy) reachesFloor(bytes, heads int64) bool {
	return bytes-min(heads, p.BytesMax/(2*unitsMin)) >= p.BytesMax
}

// oversized reports whether a unit has more than twice the size that BytesMax gives to new ones. It was written
// under a higher limit, or by release 0.4 or earlier. Deleting it as soon as the stream exceeds the limit could leave a
// single message, so it stays until the newer units alone reach the limit.
func (p *Policy) oversized(unitBytes int64) bool {
	return !p.Local && unitBytes/2 > UnitBytes(unitBytes, p.BytesMax)
}

// Source makes a mirror keep the messages that its source stream still has, even beyond the
// mirror's limits. Equal limits would not achieve that, because the source has other segment
// boundaries, and RabbitMQ never deletes its newest segment.
type Source struct {
	First chunk.Offset // the source has no message before this one; 0 if that is not known
	// BytesCap and AgeCap mark the limits that apply all the same.
	BytesCap, AgeCap bool
}

// SameLimits reports whether two policies have the same limits of size and age.
func (p *Policy) SameLimits(q *Policy) bool {
	return p.BytesMax == q.BytesMax && p.AtLeast == q.AtLeast && p.AgeMax == q.AgeMax
}

// TooOld tells whether a timestamp is beyond the age limit.
func (p *Policy) TooOld(at, now chunk.Timestamp) bool {
	return p.AgeMax > 0 && int64(now-at) > p.AgeMax
}

// RetainInput holds a log's segments, with the active one last, and how far the log is
// committed and durable.
type RetainInput struct {
	Segments []manifest.Summary
	Policy   Policy
	Now      chunk.Timestamp
	// Retention relies only on snapshots at or below both Commit and Durable (E3, I23).
	Commit, Durable chunk.LSN
}

// Retain returns how many of the oldest segments to remove. It removes whole units only. A
// unit is the segments from one roll by size or age to the next.
//
// BytesMax never removes the newest unit with messages, even if an empty unit follows it. A
// leader that fails directly after a roll leaves such an empty unit. AgeMax can still remove
// those messages, because a roll by age starts an empty unit after them.
//
// Retain keeps the longest run of newest units that fits the policy, and one more if that is oversized or BytesMax is a floor.
// Where MayStart does not allow the
// log to start there, or the policy's floor does not, it starts at the highest unit below where both
// do.
func Retain(in *RetainInput) int {
	starts := unitStarts(in.Segments)
	keep, _ := firstKeptUnit(in, starts)
	for keep > 0 && (!MayStart(in, starts[keep]) || aboveFloor(in, starts[keep])) {
		keep--
	}
	if len(starts) == 0 {
		return 0
	}
	return starts[keep]
}

// Due returns the offset at which Retain would start the log, or 0 if it would remove nothing.
func Due(in *RetainInput) chunk.Offset {
	if n := Retain(in); n > 0 {
		return in.Segments[n].BaseOffset
	}
	return 0
}

// firstKeptUnit returns the first unit that the policy keeps, ignoring MayStart, and why the
// earlier ones should go.
func firstKeptUnit(in *RetainInput, starts []int) (keep int, why Decision) {
	keep, why = withinLimits(in, starts)
	if in.Policy.Source != nil {
		keep = min(keep, deletableUnits(in, starts))
	}
	if n := trimmed(in, starts); n > keep {
		return n, Trimmed
	}
	return keep, why
}

func aboveFloor(in *RetainInput, segment int) bool {
	return in.Policy.Floor != nil && in.Segments[segment].BaseOffset > *in.Policy.Floor
}

// deletableUnits returns the number of units that a mirror may delete.
func deletableUnits(in *RetainInput, starts []int) int {
	source := in.Policy.Source
	caps := *in
	if !source.BytesCap {
		caps.Policy.BytesMax = 0
	}
	if !source.AgeCap {
		caps.Policy.AgeMax = 0
	}
	n, _ := withinLimits(&caps, starts)
	for n+1 < len(starts) && in.Segments[starts[n+1]-1].NextOffset <= source.First {
		n++
	}
	return n
}

// withinLimits is wanted for the limits of size and age alone.
func withinLimits(in *RetainInput, starts []int) (keep int, why Decision) {
	keep = len(starts) - 1
	if keep <= 0 {
		return 0, Stays
	}
	for keep > 0 && userBytes(in.Segments, starts, keep) == 0 && !expired(in, starts, keep-1) {
		keep--
	}
	bytes := userBytes(in.Segments, starts, keep)
	heads := headBytes(in.Segments, starts, keep)
	cleaned := cleanedRun{segments: in.Segments, from: plan.FirstDirty(in.Segments)}
	for keep > 0 {
		older := userBytes(in.Segments, starts, keep-1)
		if expired(in, starts, keep-1) {
			return keep, TooOld
		}
		waits := in.Policy.oversized(older) && bytes < in.Policy.BytesMax
		if in.Policy.AtLeast && in.Policy.CountsOnlyCleaned {
			waits = !in.Policy.reachesFloor(cleaned.extendTo(starts[keep]))
		} else if in.Policy.AtLeast {
			waits = !in.Policy.reachesFloor(bytes, heads)
		}
		if in.Policy.BytesMax > 0 && bytes+older > in.Policy.BytesMax && !waits {
			return keep, TooMuch
		}
		bytes += older
		heads += headBytes(in.Segments, starts, keep-1)
		keep--
	}
	return 0, Stays
}

// cleanedRun sums up the segments from an index up to the first dirty one.
type cleanedRun struct {
	segments     []manifest.Summary
	from         int
	bytes, heads int64
}

func (r *cleanedRun) extendTo(from int) (bytes, heads int64) {
	for ; r.from > from; r.from-- {
		s := &r.segments[r.from-1]
		r.bytes += s.UserBytes
		r.heads += chunk.ClientHeaderLength * int64(s.UserChunks)
	}
	return r.bytes, r.heads
}

// unitStarts returns the indices of the segments with which units begin. The rest of a unit
// whose start is gone counts as a unit.
func unitStarts(segments []manifest.Summary) []int {
	var starts []int
	for i := range segments {
		if i == 0 || segments[i].UnitStart {
			starts = append(starts, i)
		}
	}
	return starts
}

func unitEnd(segments []manifest.Summary, starts []int, unit int) int {
	if unit+1 < len(starts) {
		return starts[unit+1]
	}
	return len(segments)
}

func userBytes(segments []manifest.Summary, starts []int, unit int) (n int64) {
	for i := starts[unit]; i < unitEnd(segments, starts, unit); i++ {
		n += segments[i].UserBytes
	}
	return n
}

func headBytes(segments []manifest.Summary, starts []int, unit int) (n int64) {
	for i := starts[unit]; i < unitEnd(segments, starts, unit); i++ {
		n += chunk.ClientHeaderLength * int64(segments[i].UserChunks)
	}
	return n
}

// expired tells whether a unit's last user chunk is too old. A unit without one
// is never too old by itself: it goes when a newer one does.
func expired(in *RetainInput, starts []int, unit int) bool {
	if in.Policy.AgeMax <= 0 {
		return false
	}
	for i := unitEnd(in.Segments, starts, unit) - 1; i >= starts[unit]; i-- {
		if s := &in.Segments[i]; s.UserChunks > 0 {
			return s.LastLSN <= in.Policy.Aged || in.Policy.TooOld(s.LastTimestamp, in.Now)
		}
	}
	return false
}

// MayStart tells whether the log may start at a segment (rule E3 in
// replication/PROTOCOL.md): everything before is sealed and committed, and a complete
// snapshot of the stored offsets and sequences lies at or after it, at or below the commit
// and the durable tail.
func MayStart(in *RetainInput, segment int) bool { return holdReason(in, segment) == HoldNone }

// holdReason returns the reason why the log can't start at a segment.
func holdReason(in *RetainInput, segment int) Hold {
	if segment == 0 {
		return HoldNone
	}
	if segment >= len(in.Segments) || in.Segments[segment-1].LastLSN > in.Commit {
		return HoldUncommitted
	}
	for i := segment; i < len(in.Segments); i++ {
		switch last := in.Segments[i].Snapshot.Last.LSN; {
		case last == 0:
		case last > in.Commit:
			return HoldSnapshotUncommitted
		case last > in.Durable:
			return HoldSnapshotUnsynced
		default:
			return HoldNone
		}
	}
	return HoldNoSnapshot
}
