package raftstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"
	boltdb "github.com/hashicorp/raft-boltdb/v2"

	"github.com/millrace/millrace/segstore/vfs"
)

const (
	// RecentFile holds the newest entries until they move into File.
	RecentFile = "recent.log"
	// recentBytes is its length, which is enough for about 300 writes.
	recentBytes = 256 << 10
)

// generationKey is the key, in raft's stable store, of the generation: the number that valid
// records of RecentFile carry.
var generationKey = []byte("RecentGeneration")

// database is bbolt's store, or a test's.
type database interface {
	raft.LogStore
	raft.StableStore
}

// recentLog stores entries with one sync for each write. A transaction of bbolt needs two, and
// rewrites several pages.
//
// A write becomes a record of RecentFile. That file is written in full once, so a sync changes no
// metadata of the file system. Its entries also stay in memory, where readers find them.
//
// When the file is full, and before any entry is deleted, all its entries move into the database.
// A second transaction then raises the generation, which voids all records. A crash between the two
// leaves the same entries in both places, which does no harm. No record can bring back a deleted
// entry, because the deletion comes third.
//
// An odd generation means that the file is in use, and must not be missing. An even one means that
// the database holds everything, as it does after a clean stop.
type recentLog struct {
	db   database
	fs   vfs.FS
	path string
	// allowed tells whether the file may be used. A release before 0.3, which the node may go back to, would not read it.
	allowed func() bool

	writing    sync.Mutex // held during a write; guards the next four fields
	file       vfs.File   // nil until it exists in full
	pages      vfs.Overwriter
	generation uint64
	end        int // of the records

	mu      sync.RWMutex // guards entries; only the holder of writing changes them
	entries []raft.Log   // consecutive
}

// openRecent reads what a crash has left in the file.
func openRecent(disk vfs.FS, folder string, db database) (*recentLog, error) {
	l := &recentLog{db: db, fs: disk, path: filepath.Join(folder, RecentFile), allowed: func() bool { return false }}
	var err error
	if l.generation, err = db.GetUint64(generationKey); err != nil && !errors.Is(err, boltdb.ErrKeyNotFound) {
		return nil, err
	}
	if l.generation == 0 {
		return l, nil // a file would belong to another database
	}
	if err := l.read(); err != nil {
		return nil, errors.Join(fmt.Errorf("%s: %w", RecentFile, err), l.close())
	}
	return l, nil
}

func (l *recentLog) inUse() bool { return l.generation%2 == 1 }

func (l *recentLog) read() (err error) {
	content := make([]byte, recentBytes)
	if l.file, err = l.fs.OpenFile(l.path, os.O_RDWR, 0); err == nil {
		_, err = l.file.ReadAt(content, 0)
	}
	switch lost := errors.Is(err, fs.ErrNotExist) || errors.Is(err, io.EOF) || err == nil && !bytes.HasPrefix(content, []byte(recentMagic)); {
	case lost && l.inUse():
		return fmt.Errorf("the file is missing, truncated or overwritten: %w", errStoreDamaged)
	case lost:
		return l.close()
	case err != nil:
		return err
	}
	switch l.entries, l.end, err = decodeRecords(content, l.generation); {
	case err == nil && !l.inUse():
		return l.close() // its name may not be durable, so the next use makes it again
	case err != nil || len(l.entries) == 0:
		return err
	}
	// The last process may have ended before its sync, or because that failed.
	return l.write(content[recordsStart:l.end], recordsStart)
}

func (l *recentLog) write(b []byte, at int) error {
	if at == recordsStart {
		head := make([]byte, recordsStart)
		copy(head, recentMagic)
		l.pages.Holds(head)
	}
	if err := l.pages.Write(l.file, b, int64(at), recentBytes); err != nil {
		return err
	}
	return l.file.Datasync()
}

// create makes the file if it is not there. The file is not in use, so a failure loses nothing.
func (l *recentLog) create() (err error) {
	if l.file != nil {
		return nil
	}
	if l.file, err = l.fs.OpenFile(l.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
		return errors.Join(err, l.close())
	}
	content := make([]byte, recentBytes)
	copy(content, recentMagic)
	if err = l.write(content, 0); err == nil {
		err = l.fs.SyncDir(filepath.Dir(l.path))
	}
	if err != nil {
		return errors.Join(err, l.close(), l.fs.Remove(l.path))
	}
	return nil
}

// empty moves all entries into the database. use says whether the file takes records afterwards.
func (l *recentLog) empty(use bool) error {
	if !use && !l.inUse() {
		return nil
	}
	if len(l.entries) > 0 {
		list := make([]*raft.Log, len(l.entries))
		for i := range list {
			list[i] = &l.entries[i]
		}
		if err := l.db.StoreLogs(list); err != nil {
			return err
		}
	}
	next := l.generation + 1
	if use {
		next |= 1
	}
	if err := l.db.SetUint64(generationKey, next); err != nil {
		return err
	}
	l.generation = next
	l.end = recordsStart
	l.mu.Lock()
	defer l.mu.Unlock()
	l.entries = nil
	if !use {
		return l.close()
	}
	return nil
}

func (l *recentLog) StoreLog(entry *raft.Log) error { return l.StoreLogs([]*raft.Log{entry}) }

// StoreLogs appends entries durably. It may be repeated after it has failed for lack of space.
func (l *recentLog) StoreLogs(entries []*raft.Log) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if len(entries) == 0 || !l.allowed() || l.create() != nil {
		return l.storeDirectly(entries)
	}
	record, err := encodeRecord(l.generation, l.end, entries)
	if err != nil || recordsStart+len(record) > recentBytes {
		return l.storeDirectly(entries)
	}
	if !l.inUse() || l.end+len(record) > recentBytes || !continues(l.entries, entries[0].Index) {
		if err := l.empty(true); err != nil {
			return err
		}
		if record, err = encodeRecord(l.generation, l.end, entries); err != nil {
			return err
		}
	}
	if err := l.write(record, l.end); err != nil {
		return err
	}
	l.end += len(record)
	l.mu.Lock()
	for _, entry := range entries {
		l.entries = append(l.entries, *entry)
	}
	l.mu.Unlock()
	return l.file.Found()
}

func (l *recentLog) storeDirectly(entries []*raft.Log) error {
	if err := l.empty(false); err != nil {
		return err
	}
	return l.db.StoreLogs(entries)
}

func (l *recentLog) DeleteRange(low, high uint64) error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if err := l.empty(false); err != nil {
		return err
	}
	return l.db.DeleteRange(low, high)
}

// held returns the entries in memory. Readers call it before they ask the database, because
// entries move only in that direction.
func (l *recentLog) held() []raft.Log {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.entries
}

func (l *recentLog) GetLog(index uint64, into *raft.Log) error {
	if held := l.held(); len(held) > 0 && index >= held[0].Index && index <= held[len(held)-1].Index {
		*into = held[index-held[0].Index]
		return nil
	}
	return l.db.GetLog(index, into)
}

func (l *recentLog) FirstIndex() (uint64, error) {
	held := l.held()
	first, err := l.db.FirstIndex()
	if len(held) > 0 && (first == 0 || held[0].Index < first) {
		first = held[0].Index
	}
	return first, err
}

func (l *recentLog) LastIndex() (uint64, error) {
	held := l.held()
	last, err := l.db.LastIndex()
	if len(held) > 0 {
		last = max(last, held[len(held)-1].Index)
	}
	return last, err
}

// retire leaves everything in the database. It writes nothing to a store that was only inspected.
func (l *recentLog) retire() error {
	l.writing.Lock()
	defer l.writing.Unlock()
	if !l.allowed() {
		return nil
	}
	return l.empty(false)
}

// close closes the file and writes nothing.
func (l *recentLog) close() (err error) {
	if l.file != nil {
		err = l.file.Close()
	}
	l.file = nil
	return err
}
