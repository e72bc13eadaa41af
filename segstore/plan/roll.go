package plan

import "github.com/millrace/millrace/segstore/chunk"

// RollKind says why a log should begin a new segment.
type RollKind uint8

const (
	// RollNone: go on in the active segment.
	RollNone RollKind = iota
	// RollSize: the retention unit holds as many user bytes as a segment should. A unit is a run
	// of segments that are deleted together.
	RollSize
	// RollAge: the unit's first user chunk is old enough.
	RollAge
	// RollControl: tracking has piled up where compaction can't drop it, or the active segment is damaged.
	// Only a new segment changes that. It begins no unit.
	RollControl
	// RollDamage: the unit is damaged, and no other replica can repair it. An operator's trim can
	// delete it only once another has begun. Roll never returns this, because it does not know the
	// replicas.
	RollDamage
	// RollTrim: a trim or an eviction is to take the messages of the newest unit too. Roll
	// never returns this either.
	RollTrim
)

func (k RollKind) String() string {
	return [...]string{"none", "size", "age", "control", "damage", "trim"}[k]
}

// StartsUnit tells whether the new segment begins a unit of retention.
func (k RollKind) StartsUnit() bool { return k != RollNone && k != RollControl }

// Appending says what is about to be appended. Only messages and time begin a retention
// unit. If tracking could begin one, retention might remove the full unit before it although
// no message had arrived (invariant I21 in integration/INVARIANTS.md).
type Appending uint8

const (
	// AppendingUser: a user chunk. Any roll may come before it.
	AppendingUser Appending = iota
	// AppendingDelta: a delta, a chunk with changed stored offsets and no messages. Only a
	// control roll may come before it.
	AppendingDelta
	// AppendingNothing asks only for the rolls that need no append: by age and for damage.
	AppendingNothing
)

// RollInput is what the decision rests on (rule E4 in replication/PROTOCOL.md). Byte counts
// are of chunks already written.
type RollInput struct {
	// Holds says that the active segment has a chunk besides its snapshot. Without this
	// condition, each new snapshot could trigger the next control roll.
	Holds     bool
	Appending Appending
	// UnitUserBytes counts since the last size or age roll.
	UnitUserBytes, SegmentBytes int64
	// UnitFirst is the timestamp of the first user chunk since then, if UnitUsed.
	UnitFirst chunk.Timestamp
	UnitUsed  bool
	Now       chunk.Timestamp
	// MaxAge is the stream's age limit in milliseconds; 0 = none.
	MaxAge int64
	// CleanAge is CleanerConfig.UnitAge. FollowsUnit says that the active segment begins a unit, and another unit precedes it.
	CleanAge    int64
	FollowsUnit bool
	// ControlBytes are those of deltas and barriers in the active segment, UserBytes those of its user chunks.
	ControlBytes, UserBytes int64
	// SnapshotBytes is what the newest snapshot took, or the next one may take.
	SnapshotBytes   int64
	ControlBytesMin int64
	ControlPerMille int64
	// HeldBytes is the size of the stored offsets that compaction can't drop until another snapshot
	// is written, and HeldBound is the limit for that size. Both include the coming append.
	HeldBytes, HeldBound int64
	// Damaged says that the active segment is damaged. It must be sealed before it can be
	// repaired.
	Damaged bool
}

// Roll decides whether to begin a new segment. It checks size first, then age, then control chunks.
func Roll(in *RollInput) RollKind {
	switch {
	// A full or old unit ends where it would without tracking, even directly after a control
	// roll. What retention removes must not depend on control chunks (I21).
	case in.Appending == AppendingUser && in.UnitUsed && in.UnitUserBytes >= in.SegmentBytes:
		return RollSize
	case in.Appending != AppendingDelta && in.UnitUsed && in.MaxAge > 0 && int64(in.Now-in.UnitFirst) > in.MaxAge/4:
		return RollAge
	// Only the periodic check ends a unit for the cleaner. A mirror that copies old chunks would otherwise roll at each.
	case in.Appending == AppendingNothing && in.UnitUsed && in.CleanAge > 0 && int64(in.Now-in.UnitFirst) >= in.CleanAge:
		return RollAge
	// The cleaner needs two snapshots after a unit (E2), and an idle stream would never get the second.
	case in.CleanAge > 0 && in.FollowsUnit:
		return RollControl
	case in.Holds && in.Appending != AppendingNothing && (in.controlHeavy() || isNearBound(in.HeldBytes, in.HeldBound)):
		return RollControl
	case in.Holds && in.Damaged:
		return RollControl
	}
	return RollNone
}

// controlHeavy tells whether the active segment is worth sealing for its deltas
// alone.
func (in *RollInput) controlHeavy() bool {
	return in.ControlBytes > max(in.ControlBytesMin, in.SnapshotBytes) &&
		in.ControlBytes > in.UserBytes/1000*in.ControlPerMille+in.UserBytes%1000*in.ControlPerMille/1000
}
