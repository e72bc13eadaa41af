package retention

import (
	"slices"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/plan"
)

// Decision is whether retention deletes a unit, and why.
type Decision uint8

// The decisions.
const (
	// Stays: it is within the policy.
	Stays Decision = iota
	// Newest means that the unit exceeds the size limit, but stays until a newer unit has a
	// message. An oversized unit stays until the newer ones reach the limit.
	Newest
	// TooMuch and TooOld mean that this unit or a newer one exceeds the limit. Units go
	// oldest first.
	TooMuch
	TooOld
	// Trimmed means that an operator has deleted the unit.
	Trimmed
)

func (v Decision) String() string {
	return [...]string{"stays", "newest", "size", "age", "trim"}[v]
}

// Hold is the reason why a unit is still there although the policy removes it.
type Hold uint8

// The holds.
const (
	HoldNone Hold = iota
	// HoldUncommitted: it, or what is before it, is not committed yet.
	HoldUncommitted
	// HoldNoSnapshot: no complete snapshot of the stored offsets and sequences follows it, so
	// they would be lost.
	HoldNoSnapshot
	// HoldSnapshotUncommitted, HoldSnapshotUnsynced: there is one, but a power
	// loss could still take it.
	HoldSnapshotUncommitted
	HoldSnapshotUnsynced
	// HoldOpen: it is the newest unit, and the next check ends it.
	HoldOpen
	// HoldClocks: the cluster time is not known, because too few clocks are known or agree.
	HoldClocks
	// HoldRestored: restored messages stay for the age limit, counted from the restore.
	HoldRestored
	// HoldFloor: the stream is in tiered storage, and the catalog does not have its new start
	// yet.
	HoldFloor
	// HoldBucket: the unit is in a bucket that does not say which of its messages go.
	HoldBucket
)

func (h Hold) String() string {
	return [...]string{
		"", "its messages are not committed yet", "no complete snapshot of tracking lies behind it",
		"the snapshot of tracking behind it is not committed yet", "the snapshot of tracking behind it is not synced yet",
		"the next check must end this unit first", "the clocks are not trusted yet", "restored messages stay for max-age after the restore",
		"the stream is uploaded to a bucket, and the metadata must record its new start first",
		"the bucket can't be listed, so fewer of these messages may be deleted",
	}[h]
}

// Unit describes one retention unit for operators.
type Unit struct {
	From, To                int // its segments are [From, To)
	FirstLSN                chunk.LSN
	FirstOffset, NextOffset chunk.Offset
	Records                 uint64
	UserBytes, DiskBytes    int64
	FirstTimestamp          chunk.Timestamp // of user chunks; 0: it has none
	LastTimestamp           chunk.Timestamp
	Verdict                 Decision
	Hold                    Hold // of a unit that should go and does not
	// InBucket marks a run of messages before the log's start. It has no segments, and no message
	// is younger than its LastTimestamp.
	InBucket bool
}

// Goes tells whether retention deletes the unit, now or as soon as its hold ends.
func (u *Unit) Goes() bool { return u.Verdict != Stays && !u.GoesLater() }

// GoesLater tells whether the unit is beyond a limit, but may stay for long.
func (u *Unit) GoesLater() bool { return u.Verdict == Newest || u.Hold == HoldRestored }

// Units says what retention does with a log, unit by unit from the oldest on. It takes the
// leader's steps: first the roll by age, and then Retain.
func Units(in *RetainInput) []Unit {
	units := sumUp(in)
	rolled := afterRoll(in, units)
	starts := unitStarts(rolled.Segments)
	keep, why := firstKeptUnit(rolled, starts)
	gone := Retain(in)
	var rest int64 // the bytes of a unit and all newer ones
	for i := range units {
		rest += units[i].UserBytes
	}
	for i := range units {
		switch u := &units[i]; {
		case i >= keep:
			counted := u.UserBytes
			if in.Policy.oversized(counted) {
				counted = rest
			}
			if in.Policy.BytesMax > 0 && counted > in.Policy.BytesMax {
				u.Verdict = Newest
			}
		case u.From < gone:
			u.Verdict = why
		case keep == len(units):
			u.Verdict = why
			u.Hold = HoldOpen
		default:
			u.Verdict = why
			u.Hold = holdReason(in, starts[keep])
			if u.Hold == HoldNone && aboveFloor(in, starts[keep]) {
				u.Hold = HoldFloor
			}
		}
		rest -= units[i].UserBytes
	}
	return units
}

// afterRoll returns the input as it would be after the leader has begun a new unit because of age,
// if that is due. If the newest unit has timestamps in the future, the leader measures its age by
// the monotonic clock. That clock is not available here, so afterRoll also assumes a roll if the
// policy counts the unit as expired.
func afterRoll(in *RetainInput, units []Unit) *RetainInput {
	if len(units) == 0 {
		return in
	}
	newest := &units[len(units)-1]
	roll := plan.Roll(&plan.RollInput{
		Appending: plan.AppendingNothing, UnitUsed: newest.Records > 0, UnitFirst: newest.FirstTimestamp, Now: in.Now, MaxAge: in.Policy.AgeMax,
	})
	if !roll.StartsUnit() && !expired(in, unitStarts(in.Segments), len(units)-1) {
		return in
	}
	rolled := *in
	rolled.Segments = append(slices.Clone(in.Segments), manifest.Summary{UnitStart: true, BaseOffset: newest.NextOffset, NextOffset: newest.NextOffset})
	return &rolled
}

// sumUp returns the units of a log with no Decision filled in.
func sumUp(in *RetainInput) []Unit {
	starts := unitStarts(in.Segments)
	units := make([]Unit, len(starts))
	for i := range starts {
		u := &units[i]
		u.From = starts[i]
		u.To = unitEnd(in.Segments, starts, i)
		first := &in.Segments[u.From]
		last := &in.Segments[u.To-1]
		u.FirstLSN = first.FirstLSN
		u.FirstOffset = first.BaseOffset
		u.NextOffset = last.NextOffset
		for k := u.From; k < u.To; k++ {
			s := &in.Segments[k]
			u.Records += s.Records
			u.UserBytes += s.UserBytes
			u.DiskBytes += s.Size
			if s.UserChunks > 0 {
				if u.FirstTimestamp == 0 {
					u.FirstTimestamp = s.FirstTimestamp
				}
				u.LastTimestamp = s.LastTimestamp
			}
		}
	}
	return units
}
