package segstore

import (
	"context"
	"errors"
	"fmt"

	"github.com/millrace/millrace/segstore/chunk"
)

// Remove deletes a stream's folder. Its messages may also lie in the node's shared write-ahead
// log, and in the quarantine folder, where untrusted files wait for an operator.

// PurgeQuarantine removes what the quarantine has of streams that are deleted for good.
func (s *Store) PurgeQuarantine(streams ...chunk.Incarnation) error {
	if err := s.quarantine.purge(streams); err != nil {
		return fmt.Errorf("purge the quarantine: %w", err)
	}
	return nil
}

// Erase returns once the shared log holds no byte of the messages that were deleted before the
// call. The store's background loop, RunCheckpoints, does the erasing and must be running. That
// loop also erases periodically without being asked.
func (s *Store) Erase(ctx context.Context) error {
	// A power loss must not bring back the files that Remove has deleted.
	if err := errors.Join(s.shared.Erase(ctx), s.syncNames()); err != nil {
		return fmt.Errorf("erase the write-ahead log: %w", err)
	}
	return nil
}
