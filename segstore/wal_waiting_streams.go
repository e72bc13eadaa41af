package segstore

import (
	"errors"
	"fmt"
	"iter"
	"syscall"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/wal"
)

// A start may be unable to write the shared write-ahead log back to one stream: its folder is
// missing, or the disk is full. The stream's records then wait in a wal.Waiting, and all other
// streams go on. Open writes them back. They are discarded only when the stream is deleted, or
// when its replica begins anew.

// Waits reports whether a stream has records that its folder lacks.
func (s *Store) Waits(inc chunk.Incarnation) bool {
	_, waits := s.shared.Waiting.Backlog(inc)
	return waits
}

// Waiting returns the streams for which Waits holds, in order.
func (s *Store) Waiting() []chunk.Incarnation { return s.shared.Waiting.Streams() }

// restoreWaiting writes a stream's waiting records to its folder, and then gives them up.
func (s *Store) restoreWaiting(inc chunk.Incarnation) error {
	backlog, waits := s.shared.Waiting.Backlog(inc)
	if !waits {
		return nil
	}
	// A write-back that fills the disk would make other streams' writes fail, at each try.
	if free, err := s.FreeSpace(); err == nil && free < uint64(backlog.Bytes) {
		return fmt.Errorf("its newest messages need %d bytes of free space: %w", backlog.Bytes, syscall.ENOSPC)
	}
	w := writeBack{store: s, inc: inc, starting: true}
	err := s.shared.Waiting.Show(inc, func(_ chunk.Incarnation, records iter.Seq2[*wal.Record, error]) error { return w.run(records) })
	if err != nil {
		return err
	}
	// A write-back skips missing files without an error. This sync fails if the folder has
	// vanished, so the records are not dropped unwritten.
	if err := errors.Join(s.fs.SyncDir(w.dir), s.syncNames()); err != nil {
		return err
	}
	return s.shared.Waiting.Drop(inc)
}
