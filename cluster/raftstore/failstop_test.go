package raftstore

import (
	"errors"
	"io/fs"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// brokenStore fails writes while broken is set, and its first writes with full.
type brokenStore struct {
	raft.LogStore
	raft.StableStore
	broken bool
	full   error
	after  int // writes that full fails
	writes int
}

var errDisk = errors.New("input/output error")

func (s *brokenStore) write() error {
	s.writes++
	if s.full != nil && s.writes <= s.after {
		return s.full
	}
	if s.broken {
		return errDisk
	}
	return nil
}

func (s *brokenStore) FirstIndex() (uint64, error)          { return 1, nil }
func (s *brokenStore) StoreLog(*raft.Log) error             { return s.write() }
func (s *brokenStore) StoreLogs([]*raft.Log) error          { return s.write() }
func (s *brokenStore) DeleteRange(uint64, uint64) error     { return s.write() }
func (s *brokenStore) Set([]byte, []byte) error             { return s.write() }
func (s *brokenStore) SetUint64(key []byte, v uint64) error { return s.write() }

// One failed write is the last: no later success is believed.
func TestFailStop_closesForGood(t *testing.T) {
	for name, write := range map[string]func(l *FailStop) error{
		"entry":    func(l *FailStop) error { return l.StoreLog(&raft.Log{}) },
		"entries":  func(l *FailStop) error { return l.StoreLogs(nil) },
		"truncate": func(l *FailStop) error { return l.DeleteRange(1, 2) },
		"vote":     func(l *FailStop) error { return l.Set(nil, nil) },
		"term":     func(l *FailStop) error { return l.SetUint64(nil, 1) },
	} {
		t.Run(name, func(t *testing.T) {
			s := &brokenStore{}
			failures := 0
			l := newFailStop(s, s, hclog.NewNullLogger(), func(error) { failures++ })
			if err := write(l); err != nil || failures != 0 {
				t.Fatal(err)
			}
			s.broken = true
			if err := write(l); !errors.Is(err, errDisk) || failures != 1 {
				t.Errorf("the failing write: %v, %d failures told", err, failures)
			}
			s.broken = false
			writes := s.writes
			for again, write := range map[string]func() error{
				"entry": func() error { return l.StoreLog(&raft.Log{}) }, "entries": func() error { return l.StoreLogs(nil) },
				"truncate": func() error { return l.DeleteRange(1, 2) }, "vote": func() error { return l.Set(nil, nil) },
				"term": func() error { return l.SetUint64(nil, 1) },
			} {
				if err := write(); !errors.Is(err, ErrFailed) {
					t.Errorf("%s afterwards: %v", again, err)
				}
			}
			if s.writes != writes || failures != 1 {
				t.Errorf("%d writes went through, %d failures told", s.writes-writes, failures)
			}
		})
	}
}

// A write that did not take place for want of space is tried again until there
// is some; nothing else is.
func TestFailStop_waitsForSpace(t *testing.T) {
	noFreeSpace := func(op string) error { return &fs.PathError{Op: op, Path: "raft.db", Err: syscall.ENOSPC} }
	tests := map[string]struct {
		full  error
		alone bool
		waits bool
	}{
		"one voter":             {noFreeSpace("write"), true, true},
		"over its quota":        {&fs.PathError{Op: "write", Err: syscall.EDQUOT}, true, true},
		"one of several voters": {noFreeSpace("write"), false, false},
		"at the sync":           {syscall.ENOSPC, true, false},
		"another failure":       {&fs.PathError{Op: "write", Err: syscall.EIO}, true, false},
	}
	for name, test := range tests {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				failures := 0
				s := &brokenStore{full: test.full, after: 3}
				l := newFailStop(s, s, hclog.NewNullLogger(), func(error) { failures++ })
				l.SetAlone(test.alone)
				err := l.StoreLogs(nil)
				if !test.waits && (!errors.Is(err, test.full) || failures != 1 || s.writes != 1) || test.waits && (err != nil || failures != 0 || s.writes != 4) {
					t.Errorf("%d writes, %d failures told, answer %v", s.writes, failures, err)
				}
			})
		})
	}
}

// A node with a full disk stops without waiting. Raft is not told that its term was not
// stored, because it would panic.
func TestFailStop_releasedWhileItWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &brokenStore{full: &fs.PathError{Op: "write", Err: syscall.ENOSPC}, after: 1 << 30}
		l := newFailStop(s, s, hclog.NewNullLogger(), func(err error) { t.Errorf("told to stop: %v", err) })
		l.SetAlone(true)
		time.AfterFunc(time.Minute, l.Release)
		if err := l.StoreLogs(nil); !errors.Is(err, errReleased) {
			t.Errorf("entries: %v", err)
		}
		s.full = nil
		if err := l.SetUint64([]byte(currentTerm), 2); err != nil {
			t.Errorf("term: %v", err)
		}
		if err := l.Set([]byte("LastVoteCand"), []byte("n1")); !errors.Is(err, ErrFailed) {
			t.Errorf("a vote in a term that was not kept: %v", err)
		}
	})
}

func TestFailStop_aFullDiskStallsOneOfSeveralVoters(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &brokenStore{full: &fs.PathError{Op: "write", Err: syscall.ENOSPC}, after: 50}
		l := newFailStop(s, s, hclog.NewNullLogger(), func(err error) { t.Errorf("told to stop: %v", err) })
		var stalled time.Duration
		l.Timed = func(write func() error) error {
			defer func(began time.Time) { stalled = time.Since(began) }(time.Now())
			return write()
		}
		if err := l.StoreLogs(nil); err != nil || stalled != 50*spacePause {
			t.Errorf("the node sees a stall of %v: %v", stalled, err)
		}
	})
}
