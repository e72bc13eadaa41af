package replication

import (
	"context"
	"time"

	"github.com/millrace/millrace/segstore"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/retention"
)

// With tiered storage, a stream that is saved to a bucket may begin before its log. This file moves the log
// start by the local limits, and adds the messages before it to stats, restore points and reports. Followers
// and the protocol see only a log start that moves.

// History is a stream's messages in a bucket. Only Search, Locate and the searches by time may wait.
type History interface {
	segstore.History
	// Saved returns false if the stream is not saved.
	Saved() (retention.Saved, bool)
	// Search walks the bucket's objects, starting at from, while passes accepts them and they lie
	// below the given offset. It returns the end of the last accepted one, or from. Errors:
	// segstore.ErrHistory.
	Search(ctx context.Context, from retention.Mark, below chunk.Offset, passes retention.Passes) (retention.Mark, error)
	// Locate finds the chunk with an offset before the log's start, which is below. If ctx ends first, the lookup
	// goes on, and Locate returns an older chunk that it knows, or false.
	Locate(ctx context.Context, o, below chunk.Offset) (retention.Location, bool)
}

func (c *core) saved() (retention.Saved, bool) {
	if c.history == nil {
		return retention.Saved{}, false
	}
	return c.history.Saved()
}

// First returns where the stream begins, or 0 while the log is not open.
func (r *Replica) First() chunk.Offset {
	if log := r.log.Load(); log != nil {
		return r.core.first(log)
	}
	return 0
}

// LogFirst returns where the log begins, or 0 while the log is not open.
func (r *Replica) LogFirst() chunk.Offset {
	if log := r.log.Load(); log != nil {
		return log.First()
	}
	return 0
}

// Spare returns the offsets at which readers take damaged messages from the bucket.
func (r *Replica) Spare() (first, next chunk.Offset) {
	if r.core.history == nil {
		return 0, 0
	}
	return r.core.history.Spare()
}

// first returns where the stream begins. Any goroutine may call it.
func (c *core) first(log *segstore.Log) chunk.Offset {
	start := log.First() // read first, so that the History knows of all that has moved it
	if saved, ok := c.saved(); ok {
		return min(saved.First.Offset, start)
	}
	return start
}

// pastOf returns nil if the stream begins with its log. Any goroutine may call it.
func (c *core) pastOf(log *segstore.Log, listed chunk.Holes) *retention.Past {
	saved, ok := c.saved()
	start := log.First()
	if !ok || saved.First.Offset >= start {
		return nil
	}
	var segments []manifest.Summary
	for _, s := range log.Segments() {
		segments = append(segments, s.Summary)
	}
	if len(segments) > 0 {
		start = max(start, segments[0].BaseOffset)
	}
	offsets := uint64(saved.Next.Offset - saved.First.Offset)
	gapOffsets := offsets - min(saved.Next.Messages-saved.First.Messages, offsets) // in all of the bucket's objects
	if gapOffsets > 0 && start < saved.Next.Offset {
		local, _ := log.GapOffsets(start, saved.Next.Offset) // an error only makes the count of messages too low
		gapOffsets -= min(local, gapOffsets)
	}
	return retention.PastOf(&saved, start, max(gapOffsets, listed.Between(saved.First.Offset, start)), segments)
}

// pastUnder is pastOf with a policy. Only the replica's event loop may call it.
func (c *core) pastUnder(policy retention.Policy, now chunk.Timestamp) *retention.Past {
	past := c.pastOf(c.run.log, c.stream.Settings.Gaps)
	if past == nil {
		return nil
	}
	past.Policy = policy
	past.Now = now
	if past.Last.Time == 0 { // the log has no message
		past.Last.Time = max(c.run.log.LastTimestamp(), now)
	}
	return past
}

// addPast extends a restore point of the log to the whole stream.
func (c *RestorePoint) addPast(past *retention.Past) {
	c.LogFirst = c.First
	if past != nil {
		c.First = past.First.Offset
		c.GapOffsets += uint64(past.Last.Offset-past.First.Offset) - (past.Last.Messages - past.First.Messages)
	}
}

// Past describes the messages before the log's start, as of the last check of retention. It is nil unless
// the replica leads, and the stream has such messages and limits. The caller applies those limits to the catalog.
func (r *Replica) Past() *retention.Past { return r.retention.past.Load() }

func (r *retainer) publishPast(past *retention.Past) {
	if r.past.Load() != past {
		r.past.Store(past)
	}
}

// Search returns a search of the stream's History, which must exist.
func (r *Replica) Search(ctx context.Context) retention.Search { return searchOf(ctx, r.core.history) }

func searchOf(ctx context.Context, h History) retention.Search {
	return func(from retention.Mark, below chunk.Offset, passes retention.Passes) (retention.Mark, error) {
		return h.Search(ctx, from, below, passes)
	}
}

// localPolicies drop the retention units that are in the bucket already, and exceed the local limits or must be evicted.
// expired is where the stream's own limits want it to begin.
func (r *retainer) localPolicies(expired chunk.Offset) (policies []timedPolicy) {
	c := r.core
	s := &c.stream.Settings
	saved, ok := c.saved()
	if !ok || c.run.log.Cleaned().Horizon > 0 { // a reader that came from the parts could miss a tombstone
		return nil
	}
	if eviction, wanted := r.eviction(&saved, expired); wanted {
		policies = append(policies, timedPolicy{Policy: eviction})
	}
	_, next := c.run.protocol.Commit()
	floor := saved.LocalFloor(c.run.log.First(), next, expired)
	if floor == 0 {
		return policies
	}
	policy := retention.Policy{BytesMax: s.LocalBytes, Floor: &floor, Local: true}
	now, known := c.node.time.TimeForAge(s.LocalAge, c.now)
	if known {
		policy.AgeMax = s.LocalAge.Milliseconds()
	}
	return append(policies, timedPolicy{policy, now})
}

// reportTimeout bounds the bucket search for a retention report. It is shorter than the timeout of a node
// that asks for the report.
const reportTimeout = 3 * time.Second

// withHistory returns an answer that first puts the History's units before those of the log.
func withHistory(h History, trimAt *retention.Mark, answer func(*RetentionReport, error)) func(*RetentionReport, error) {
	return func(report *RetentionReport, err error) {
		if err != nil || report.past == nil {
			answer(report, err)
			return
		}
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), reportTimeout)
			defer cancel()
			units, err := report.pastUnits(trimAt, searchOf(ctx, h))
			if err != nil {
				answer(nil, err)
				return
			}
			report.Units = append(units, report.Units...)
			answer(report, nil)
		}()
	}
}

// pastUnits divides the History into the messages that retention deletes now, deletes later, and keeps.
// If the bucket does not answer, all are reported as deleted, so that a check for data loss errs on the
// safe side.
func (r *RetentionReport) pastUnits(trimAt *retention.Mark, search retention.Search) (units []retention.Unit, _ error) {
	at := r.past.First
	add := func(to retention.Mark, why retention.Decision, hold retention.Hold) {
		if to.Offset > at.Offset {
			units = append(units, retention.UnitBetween(at, to, why, hold))
			at = to
		}
	}
	expire := func(past *retention.Past, hold retention.Hold) {
		to, why, err := past.Expiry(search)
		if err != nil {
			to = past.Last
			hold = retention.HoldBucket
			why = retention.TooMuch
			if past.Policy.AgeMax > 0 {
				why = retention.TooOld
			}
		}
		add(to, why, hold)
	}
	switch {
	case trimAt != nil:
		to, err := r.past.Trimmed(*trimAt, search)
		if err != nil {
			return nil, err
		}
		add(to, retention.Stays, retention.HoldNone)
	case len(r.Units) > 0 && r.Units[0].Goes():
		add(r.past.Last, r.Units[0].Verdict, r.Units[0].Hold)
	default:
		expire(r.past, retention.HoldNone)
		if r.pastLater != nil && at.Offset < r.past.Last.Offset {
			expire(r.pastLater, r.hold)
		}
	}
	add(r.past.Last, retention.Stays, retention.HoldNone)
	return units, nil
}
