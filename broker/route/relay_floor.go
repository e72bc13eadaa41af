package route

import (
	"errors"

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

// NeedsFloor reports whether a stream's readers need that. An only replica can't be outdated.
func NeedsFloor(stream *catalog.Stream) bool { return stream.Cleaned() && len(stream.Replicas) > 1 }

// findFloor returns the floor of a new reader, or 0 if it needs none.
func (r *Router) findFloor(w *wait.Waiter, stream *catalog.Stream) (chunk.Offset, error) {
	if !NeedsFloor(stream) {
		return 0, nil
	}
	leader, err := r.Leader(w, stream.VHost, stream.Name)
	if err != nil {
		return 0, err
	}
	if err := leader.Confirm(); err != nil {
		return 0, errors.Join(ErrUnavailable, err)
	}
	bounds, err := leader.Bounds()
	return chunk.Offset(bounds.Next), err
}

// SetFloor delays the start until the Relay's source has committed up to floor. From then on, no replica with less becomes
// the source.
func (s *Start) SetFloor(relay *Relay, floor chunk.Offset) {
	if floor == 0 {
		return
	}
	relay.all.mu.Lock()
	relay.search.floor = max(relay.search.floor, floor)
	relay.all.mu.Unlock()
	s.floor = floor
	if _, next := relay.Committed(); next < floor {
		s.Ahead = true
	}
}
