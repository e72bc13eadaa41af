package segstore

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"maps"
	"path"
	"slices"
	"sync"
	"time"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/journal"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/wal"
)

const (
	// The shared log is the write-ahead log of all streams. It takes 1/128 of the disk, within
	// these bounds.
	sharedLogBytesMin = 256 << 10
	sharedLogBytesMax = 64 << 20
	sharedLogShare    = 128

	// checkpointPause follows each write-back of a stream, unless the checkpoint is behind the log's
	// growth. Write-backs then take a few hundred of a disk's writes a second.
	checkpointPause = 10 * time.Millisecond

	// eraseEvery is half of the time for which the log may keep the bytes of a deleted message. The
	// other half is for the checkpoints.
	eraseEvery = 5 * time.Minute

	// syncTreeStreamsMin is the number of streams from which a replay syncs the whole file system.
	// Fewer streams are not worth the wait for other programs' writes.
	syncTreeStreamsMin = 128
)

// openSharedLog replays the shared log, and then opens the journal. The replay comes first, because
// it may create folders whose replicas become non-voting if the journal is lost.
func (s *Store) openSharedLog(bytes int64) (err error) {
	if bytes <= 0 {
		bytes = sharedLogBytesMax
		if capacity, err := s.Capacity(); err == nil && capacity > 0 {
			bytes = int64(min(max(capacity/sharedLogShare, sharedLogBytesMin), sharedLogBytesMax))
		}
	}
	s.shared, err = wal.Open(wal.Options{FS: s.fs, Syncer: s.syncer, DataDir: s.dir, FileBytes: bytes / 2, WriteBack: s.writeBack})
	if err != nil {
		return err
	}
	replayed, err := s.replay()
	if err == nil && len(replayed.waiting) > 0 {
		err = s.shared.Settle()
	}
	if err == nil {
		err = s.syncNames() // also of folders that a killed process has left unsynced
	}
	if err == nil {
		err = s.openJournal(s.present(replayed))
	}
	if err == nil {
		if err = s.finishReplay(replayed); err != nil {
			_ = s.journal.Close()
		}
	}
	if err != nil {
		_ = s.shared.Close() // it was not started, so it keeps its records
	}
	return err
}

// replayResult is the result of a replay.
type replayResult struct {
	// proven is what the records prove about each stream, such as how far it was durable.
	proven map[chunk.Incarnation]journal.StreamState
	// waiting has the streams whose records were not written back. The error is nil if the
	// stream's folder is missing.
	waiting map[chunk.Incarnation]error
}

// replay writes the records to the streams' files.
func (s *Store) replay() (replayResult, error) {
	var mu sync.Mutex
	r := replayResult{map[chunk.Incarnation]journal.StreamState{}, map[chunk.Incarnation]error{}}
	write := func(syncedLater bool) error {
		return s.shared.Replay(func(inc chunk.Incarnation, records iter.Seq2[*wal.Record, error]) error {
			w := writeBack{store: s, inc: inc, starting: true, syncedLater: syncedLater}
			err := w.run(records)
			if w.unread {
				return err
			}
			mu.Lock()
			defer mu.Unlock()
			r.proven[inc] = w.proven
			if err != nil || w.dir == "" {
				r.waiting[inc] = err
			}
			return nil
		})
	}
	if s.shared.Streams() < syncTreeStreamsMin {
		return r, write(false)
	}
	return r, s.fs.SyncTree(path.Join(s.dir, segfile.StreamsDir), write)
}

// present returns the streams that have a folder or waiting records.
func (s *Store) present(r replayResult) []chunk.Incarnation {
	return slices.Concat(slices.Sorted(maps.Keys(s.dirs)), slices.Sorted(maps.Keys(r.waiting)), s.Waiting())
}

// finishReplay tells the journal what the replay has found. Only then may the log be emptied.
func (s *Store) finishReplay(r replayResult) error {
	inForce := s.journal.InForce(journal.Format3)
	lost := s.shared.Lost()
	if errors.Is(lost, wal.ErrMissing) && !inForce {
		lost = nil // older formats have no shared log
	}
	for _, inc := range slices.Sorted(maps.Keys(r.proven)) {
		// The journal's durable mark also reveals a file or a folder that was lost together with the power.
		if _, known := s.journal.State(inc); known || s.Has(inc) || r.waiting[inc] != nil {
			if err := s.journal.Note(inc, atLeast(r.proven[inc])); err != nil {
				return err
			}
		}
	}
	s.sharedLost = lost
	if lost != nil {
		// A folder that is away now may return.
		for _, inc := range slices.Concat(s.journal.Streams(), s.present(r)) {
			if err := s.journal.Note(inc, func(kept *journal.StreamState) { kept.NonVoting = journal.NonVotingJournalLost }); err != nil {
				return err
			}
		}
	}
	if err := s.syncer.Await(s.journal.Sync); err != nil {
		return err
	}
	if len(r.waiting) > 0 {
		if err := s.shared.Retain(slices.Sorted(maps.Keys(r.waiting))); err != nil {
			return fmt.Errorf("keep the records that can't be written back: %w", err)
		}
	} else if errors.Is(lost, wal.ErrDamaged) {
		if err := s.shared.Quarantine(s.quarantine.move); err != nil {
			return err
		}
	}
	if inForce || lost != nil || len(r.waiting) > 0 || s.shared.Stats().Bytes > 0 {
		return s.shared.Start()
	}
	return nil
}

// prepareFormat creates the shared log before the directory gets format 3. From then on a missing
// file means a loss.
func (s *Store) prepareFormat(to journal.Format) error {
	if to.Version < journal.Format3.Version {
		return nil
	}
	return s.shared.Start()
}

// SharedLogLost returns why the shared log was unusable at startup, which made all replicas non-voting, or
// nil.
func (s *Store) SharedLogLost() error { return s.sharedLost }

// CheckpointStep takes one step of a checkpoint of the shared log, and reports whether more is due.
// Without checkpoints the log fills up, and each stream syncs its own file. One goroutine at a time
// may call CheckpointStep or RunCheckpoints.
func (s *Store) CheckpointStep() (more bool, err error) {
	progress, err := s.shared.Checkpoint()
	return progress != wal.Idle && err == nil, err
}

// RunCheckpoints frees space in the shared log, and erases its old records, until ctx ends. It
// calls failed for the first failure of each checkpoint. After a failure it sleeps until it is woken,
// which the store's periodic file check (Store.Look) does.
func (s *Store) RunCheckpoints(ctx context.Context, failed func(error)) {
	erase := time.Tick(eraseEvery)
	var reported uint64 // the number of the last checkpoint whose failure was reported
	for ctx.Err() == nil {
		progress, err := s.shared.Checkpoint()
		if number := s.shared.Stats().Checkpoints + 1; err != nil && number != reported {
			reported = number
			failed(fmt.Errorf("checkpoint of the write-ahead log: %w", err))
		}
		var due <-chan struct{}
		var paused <-chan time.Time
		switch {
		case err != nil || progress == wal.Idle:
			due = s.shared.Due()
		case progress == wal.Ahead:
			paused = time.After(checkpointPause)
		default:
			paused = time.After(0)
		}
		select {
		case <-due:
		case <-paused:
		case <-erase:
			if err := s.shared.BeginErase(); err != nil {
				failed(fmt.Errorf("erase old records of the write-ahead log: %w", err))
			}
		case <-ctx.Done():
		}
	}
}
