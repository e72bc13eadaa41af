package raftstore

import (
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/millrace/millrace/segstore/vfs"
)

// FailStop blocks all writes after one has failed. Raft would step down and may try again.
// But after a failed sync the kernel may mark pages clean that never reached the disk, so
// a later success proves nothing. A write to a deleted or renamed file counts as failed
// too, because the next start would miss it.
//
// A full disk is different: the write fails before any sync, and bbolt rolls its
// transaction back. A single voter retries until there is space, so that consumers can
// keep reading. If one of several voters waited as the leader, its heartbeats would keep the
// others from replacing it. So its wait counts as one write that hangs, for which the node
// withdraws. Without Timed it stops instead.
type FailStop struct {
	raft.LogStore
	raft.StableStore
	log    hclog.Logger
	failed func(error)
	found  func() error // checks that the file still exists under its name

	// Timed, if set, runs each write, so that its owner can see a disk that hangs. Set it before
	// the first write.
	Timed func(write func() error) error

	broken                     atomic.Bool
	isOnlyVoter, waitsForSpace atomic.Bool

	closing chan struct{} // closed by Release
	once    sync.Once
}

func newFailStop(logs raft.LogStore, votes raft.StableStore, log hclog.Logger, failed func(error)) *FailStop {
	return &FailStop{LogStore: logs, StableStore: votes, log: log, failed: failed, found: func() error { return nil }, closing: make(chan struct{})}
}

// spacePause is between two attempts to write to a full disk.
const spacePause = 100 * time.Millisecond

// Release ends the waiting for space, for good.
func (l *FailStop) Release() { l.once.Do(func() { close(l.closing) }) }

// guard runs one write.
func (l *FailStop) guard(what string, write func() error) error {
	if l.broken.Load() {
		return fmt.Errorf("%s: %w", what, ErrFailed)
	}
	var err error
	switch {
	case l.Timed == nil && !l.Alone():
		err = write()
	case l.Timed == nil:
		err = l.withSpace(write)
	case l.Alone():
		err = l.withSpace(func() error { return l.Timed(write) })
	default:
		err = l.Timed(func() error { return l.withSpace(write) })
	}
	if err == nil {
		err = l.found()
	}
	if err == nil {
		return nil
	}
	err = fmt.Errorf("%s: %w", what, err)
	if l.broken.CompareAndSwap(false, true) && !errors.Is(err, errReleased) {
		l.failed(err)
	}
	return err
}

// withSpace runs a write, and waits for space if it needs to.
func (l *FailStop) withSpace(write func() error) error {
	err := write()
	if noSpace(err) {
		l.log.Error("disk full: the metadata waits for space", "error", err)
		if err = l.await(write); err == nil {
			l.log.Info("the metadata has space again")
		}
	}
	return err
}

// await tries a write again until it does not fail for want of space.
func (l *FailStop) await(write func() error) error {
	l.waitsForSpace.Store(true)
	defer l.waitsForSpace.Store(false)
	tick := time.NewTicker(spacePause)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			if err := write(); !noSpace(err) {
				return err
			}
		case <-l.closing:
			return fmt.Errorf("%w: %w", errReleased, errFull)
		}
	}
}

var (
	// ErrFailed: an earlier write has failed, and no later one is let through.
	ErrFailed   = errors.New("the store of the metadata has failed")
	errFull     = errors.New("the disk is full")
	errReleased = errors.New("the node stops")
)

// SetAlone records whether this node is the only voter.
func (l *FailStop) SetAlone(alone bool) { l.isOnlyVoter.Store(alone) }

// Alone tells whether there is no other voter.
func (l *FailStop) Alone() bool { return l.isOnlyVoter.Load() }

// Broken tells whether a write has failed.
func (l *FailStop) Broken() bool { return l.broken.Load() }

// Waits returns an error while a write is waiting for space.
func (l *FailStop) Waits() error {
	if l.waitsForSpace.Load() {
		return errFull
	}
	return nil
}

// noSpace tells whether a write failed because the disk or the quota is full. A failed
// sync does not count, because its effect is unknown.
func noSpace(err error) bool {
	var path *fs.PathError
	return errors.As(err, &path) && path.Op == "write" && vfs.Full(path.Err)
}

func (l *FailStop) StoreLog(log *raft.Log) error {
	return l.guard("store raft log entry", func() error { return l.LogStore.StoreLog(log) })
}

func (l *FailStop) StoreLogs(logs []*raft.Log) error {
	return l.guard("store raft log entries", func() error { return l.LogStore.StoreLogs(logs) })
}

func (l *FailStop) DeleteRange(low, high uint64) error {
	return l.guard("truncate raft log", func() error { return l.LogStore.DeleteRange(low, high) })
}

func (l *FailStop) Set(key, value []byte) error {
	return l.guard("store raft vote", func() error { return l.StableStore.Set(key, value) })
}

// currentTerm is raft's key of the term.
const currentTerm = "CurrentTerm"

// SetUint64 hides a failure to store the current term. Raft would panic at it, and the
// node could not shut down in order. The lost term does no harm, because no vote or entry
// is written after it.
func (l *FailStop) SetUint64(key []byte, value uint64) error {
	err := l.guard("store raft term", func() error { return l.StableStore.SetUint64(key, value) })
	if string(key) == currentTerm {
		return nil
	}
	return err
}
