package admin

import (
	"github.com/millrace/millrace/admin/lag"
	"github.com/millrace/millrace/replication"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// skippedBy counts the messages that a move takes from a consumer's lag, so it leaves out gaps, deleted messages and
// offsets beyond the end. before is zero for a new name. It returns nil unless the move goes forward.
func skippedBy(replica *replication.Replica, before *TrackingEntry, m *MovedOffset, to chunk.Offset) (*uint64, error) {
	var from chunk.Offset
	if m.Before != nil {
		from = tracking.After(chunk.Offset(*m.Before))
	} else if start, remembered, err := replica.QueryOffset(tracking.StartName(m.Name)); err != nil {
		return nil, err
	} else if remembered {
		from = tracking.After(start)
	}
	if m.Removed || to <= from {
		return nil, nil
	}
	stream := lag.Stream{Replica: replica, Subscribed: Positions{"from": max(from, chunk.Offset(before.Position)), "to": to}}
	lags := stream.Measure(&replication.Tracked{}, "", nil) // in the order of the names
	return new(lags[0].Messages - min(lags[1].Messages, lags[0].Messages)), nil
}
