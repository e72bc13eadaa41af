package admin

import (
	"context"
	"os"
	"slices"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// A consumer's position has two parts: its stored offset, and its remembered start (tracking.StartName). The Java
// client takes a stored 0 for "no offset", and then begins at the remembered start, or else at the stream's end.
// A copied name must go on where its source would, so it gets both parts:
//
//	the source has      the target gets
//	offset    start     offset    start
//	7         any       7         none
//	0         19        0         19      the 0 may be Java's automatic one
//	0         none      0         0       without a start, Java would skip the backlog
//	none      19        none      19      an offset would overrule the application's own start
//	none      AtStart   AtStart   none    as in a partition that a binding has added

// consumerPosition is what a set or a copy stores.
type consumerPosition struct {
	offset    chunk.Offset // may be tracking.AtStart
	start     chunk.Offset // counts only if offset is 0
	onlyStart bool         // there is no offset
}

// positionToCopy follows the table above. It reads both parts from one snapshot, because the source may be running.
func positionToCopy(tracked *replication.Tracked, name string) (p consumerPosition, found bool) {
	var stored, remembered bool
	startName := tracking.StartName(name)
	for _, o := range slices.Concat(tracked.Offsets, tracked.Starts) {
		switch o.Name {
		case name:
			p.offset = o.Offset
			stored = true
		case startName:
			p.start = o.Offset
			remembered = true
		}
	}
	if !stored && p.start == tracking.AtStart {
		return consumerPosition{offset: tracking.AtStart}, true
	}
	p.onlyStart = !stored
	return p, stored || remembered
}

// next returns the offset from which the consumer's lag counts.
func (p consumerPosition) next() chunk.Offset {
	if tracking.ReplacesStart(p.offset) {
		return tracking.After(p.offset)
	}
	return max(tracking.After(p.offset), tracking.After(p.start))
}

// asMove describes the position to the user. It shows a start without an offset as if it were one.
func (p consumerPosition) asMove(name string, dryRun bool) MovedOffset {
	m := MovedOffset{Name: name, NameBase64: rawBytes(name), DryRun: dryRun}
	switch {
	case p.onlyStart:
		m.Value = uint64(p.start)
	case p.offset == tracking.AtStart:
		m.Removed = true
	default:
		m.Value = uint64(p.offset)
	}
	return m
}

// storeStart must precede the store of the offset. If the leader fails between the two, the consumer then has its old
// position or its new one, and never a 0 without a start. They are separate changes, because the stream's limit on
// names spares only a single change from eviction.
func (p consumerPosition) storeStart(r *Request, replica *replication.Replica, name string, hasOffset bool) error {
	needsStart := !tracking.ReplacesStart(p.offset) && r.View.Agreed() >= catalog.Release07
	if !needsStart && !p.onlyStart {
		return nil
	}
	var changes []replication.TrackingChange
	if p.onlyStart && hasOffset { // this deletes the start too, so it goes first, and in the same turn
		changes = append(changes, replication.TrackingChange{Reference: name, Forget: true})
	}
	changes = append(changes, replication.TrackingChange{Reference: tracking.StartName(name), Offset: p.start})
	_, err := changeTracking(r, replica, changes...)
	return err
}

// trackingSnapshot asks the leader's replica for all stored offsets and sequences.
func trackingSnapshot(r *Request, replica *replication.Replica) (*replication.Tracked, error) {
	ctx, cancel := context.WithTimeoutCause(r.Context(), trackingTimeout, os.ErrDeadlineExceeded)
	defer cancel()
	return await(ctx, replica.BeginTracked)
}
