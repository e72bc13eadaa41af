package route

import (
	"errors"
	"fmt"

	"github.com/millrace/millrace/cluster/catalog"
	"github.com/millrace/millrace/internal/wait"
	"github.com/millrace/millrace/segstore/chunk"
)

// This file keeps a reader of a compact topic from an outdated copy (rule C9 in replication/PROTOCOL.md).
//
// A replica that is cut off or frozen may hold a value whose tombstone the others have purged, and it can't tell. Its
// reader would get that value, continue elsewhere, and never learn of the deletion. So a new reader first learns the
// end of the log from a confirmed leader. That is its floor, and it reads only replicas that have committed as much.
// Any tombstone that they lack is then younger than the reader, and stays for delete.retention.ms.

// NeedsFloor reports whether a stream's new readers must ask its leader first. A stream's only replica can't be outdated.
func NeedsFloor(stream *catalog.Stream) bool { return stream.Cleaned() && len(stream.Replicas) > 1 }

var errNoFloor = fmt.Errorf("%w: a new reader of a compact topic needs its leader and a majority of its replicas", ErrUnavailable)

// findFloor returns the floor of a new reader, or 0 if it needs none.
func (r *Router) findFloor(w *wait.Waiter, stream *catalog.Stream) (chunk.Offset, error) {
	if !NeedsFloor(stream) {
		return 0, nil
	}
	leader, err := r.Leader(w, stream.VHost, stream.Name)
	var bounds Bounds
	if err == nil {
		bounds, err = leader.ConfirmedBounds()
	}
	if err != nil && !errors.Is(err, ErrStreamMissing) && !errors.Is(err, wait.ErrClosed) {
		return 0, errNoFloor
	}
	return chunk.Offset(bounds.Next), err
}

// SetFloor delays the start until the ConsumerLog's source has committed up to floor. It also raises the floor of the
// ConsumerLog, so that no replica with less becomes its source or supplies its chunks.
func (s *Start) SetFloor(consumerLog *ConsumerLog, floor chunk.Offset) {
	if floor == 0 {
		return
	}
	consumerLog.all.mu.Lock()
	consumerLog.search.floor = max(consumerLog.search.floor, floor)
	s.resets = consumerLog.resets.Load()
	consumerLog.all.mu.Unlock()
	s.floor = floor
	if _, next := consumerLog.Committed(); next < floor {
		s.Ahead = true
	}
}

// isBelowFloor reports whether the start must wait for a source that has committed up to next. A recovery clears the
// ConsumerLog's floor, because the messages that the start waits for may be lost.
func (s *Start) isBelowFloor(consumerLog *ConsumerLog, next chunk.Offset) bool {
	if next >= s.floor {
		return false
	}
	consumerLog.all.mu.Lock()
	defer consumerLog.all.mu.Unlock()
	return next < consumerLog.search.floor
}

// hasLostFloor reports whether a recovery has ended the ConsumerLog's Readers since SetFloor. The start must end with them,
// because the ConsumerLog may now take any replica, also an outdated one that the recovery has not chosen.
func (s *Start) hasLostFloor(consumerLog *ConsumerLog) bool {
	return s.floor > 0 && s.resets != consumerLog.resets.Load()
}
