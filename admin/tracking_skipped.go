package admin

import (
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// skippedBy counts the messages that a move takes from a consumer's lag, so it leaves out gaps, deleted messages and
// offsets beyond the end. before is zero for a name without an offset.
// It returns nil unless the move goes forward.
func skippedBy(replica *replication.Replica, before *TrackingEntry, name string, target tracking.Position) (*uint64, error) {
	current, err := tracking.QueryPosition(replica.QueryOffset, name, target.Untracked)
	from, _ := current.Next()
	to, _ := target.Next()
	if err != nil || to <= from {
		return nil, err
	}
	stream := lag.Stream{Replica: replica, Subscribed: Positions{"from": max(from, chunk.Offset(before.Position)), "to": to}}
	lags := stream.Measure(&replication.Tracked{}, "", nil) // in the order of the names
	return new(lags[0].Messages - min(lags[1].Messages, lags[0].Messages)), nil
}
