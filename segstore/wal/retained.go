package wal

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strconv"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// A retainedDir is a folder with the log's two files as one start has found them. It keeps the
// records that this start could not write back to their streams. An empty file, the marker, names
// each stream whose records still count there.
//
// The obvious way is to copy those records. But a stream usually waits because the disk is full,
// so the files are moved, and the log begins new ones. FORMAT.md 9.14 argues the crash states.
type retainedDir struct {
	fs     vfs.FS
	dir    string
	erased bool // it holds only records that wait
}

const (
	retainedDirPrefix     = "waiting."
	unfinishedRetainedDir = retainedDirPrefix + "tmp"
	// reversedName is an empty file which says that WAL.1 is older than WAL.0.
	reversedName = "REVERSED"

	readOnly, readWrite = os.O_RDONLY, os.O_RDWR
)

// Settle syncs the records that were found at startup, and frees the space after them. Call it
// before Retain, and before relying on any record that is not yet in its stream's own files.
func (l *Log) Settle() error {
	for i := range l.files {
		f := &l.files[i]
		if f.size == 0 {
			continue // the file is missing, or has a bad head
		}
		if l.lost == nil {
			if err := f.Truncate(f.end); err != nil {
				return err
			}
			f.size = f.end
		}
		if err := f.Datasync(); err != nil {
			return err
		}
	}
	return nil
}

// Retain keeps the records of some streams for a later write-back, and discards all others. Call it
// at startup, after the replay and before the log takes new records. It moves the log's files away,
// so don't also quarantine them. After an error the log must be opened again.
func (l *Log) Retain(streams []chunk.Incarnation) error {
	dir := path.Join(l.dir, unfinishedRetainedDir)
	var markers []string
	for _, inc := range streams {
		markers = append(markers, inc.String())
	}
	if l.current == 0 {
		markers = append(markers, reversedName)
	}
	if err := l.fs.MkdirAll(dir, segfile.DirPerm); err != nil {
		return err
	}
	for _, name := range markers {
		f, err := l.fs.OpenFile(path.Join(dir, name), os.O_WRONLY|os.O_CREATE, segfile.FilePerm)
		if err != nil {
			return err
		}
		if err := errors.Join(f.Sync(), f.Close()); err != nil {
			return err
		}
	}
	l.closeFiles()
	l.files = [2]file{}
	l.streams = index{}
	l.countBytes()
	if err := l.Waiting.fillRetainedDir(); err != nil {
		return err
	}
	for i := range l.files {
		f, err := l.fs.OpenFile(l.name(i), readWrite, 0)
		if err != nil {
			return err
		}
		l.files[i].File = f
	}
	return l.Waiting.load(readWrite)
}

// finishRetainedDir cleans up after a Retain that was interrupted. It completes the work if one of
// the log's files was already moved, and otherwise removes the unfinished directory.
func (w *Waiting) finishRetainedDir() error {
	dir := path.Join(w.dir, unfinishedRetainedDir)
	found, err := w.fs.List(dir)
	if err != nil {
		return vfs.IgnoreMissing(err)
	}
	if slices.ContainsFunc(found, func(e vfs.Entry) bool { return e.Name == fileName(0) || e.Name == fileName(1) }) {
		return w.fillRetainedDir()
	}
	return errors.Join(vfs.RemoveAll(w.fs, dir), w.fs.SyncDir(w.dir))
}

// fillRetainedDir moves the log's files to the unfinished retained directory, creates empty ones, and
// gives the retained directory its final name. It may be repeated.
func (w *Waiting) fillRetainedDir() error {
	dir := path.Join(w.dir, unfinishedRetainedDir)
	sync := func() error {
		if err := w.fs.SyncDir(dir); err != nil {
			return err
		}
		return w.fs.SyncDir(w.dir)
	}
	if err := sync(); err != nil {
		return err
	}
	for i := range 2 {
		moved, err := vfs.Exists(w.fs, path.Join(dir, fileName(i)))
		if err == nil && !moved {
			err = vfs.IgnoreMissing(w.fs.Rename(path.Join(w.dir, fileName(i)), path.Join(dir, fileName(i))))
		}
		if err != nil {
			return err
		}
	}
	if err := sync(); err != nil {
		return err
	}
	for i := range 2 {
		f, err := emptied(w.fs, path.Join(w.dir, fileName(i)), nil)
		if err != nil {
			return err
		}
		_ = f.Close() // it was synced
	}
	for n := 0; ; n++ {
		final := path.Join(w.dir, fmt.Sprint(retainedDirPrefix, n))
		taken, err := vfs.Exists(w.fs, final)
		if err != nil {
			return err
		}
		if !taken {
			return cmp.Or(w.fs.Rename(dir, final), w.fs.SyncDir(w.dir))
		}
	}
}

// readRetainedDir returns the streams that have a marker in a retained directory, with their records.
func readRetainedDir(fsys vfs.FS, dir string) (map[chunk.Incarnation]*waiter, error) {
	found, err := fsys.List(dir)
	if err != nil {
		return nil, err
	}
	s := &retainedDir{fs: fsys, dir: dir}
	order := []int{0, 1}
	waiters := map[chunk.Incarnation]*waiter{}
	for _, e := range found {
		if inc, err := strconv.ParseUint(e.Name, 16, 64); err == nil && chunk.Incarnation(inc).String() == e.Name {
			waiters[chunk.Incarnation(inc)] = &waiter{retainedDir: s}
		} else if e.Name == reversedName {
			slices.Reverse(order)
		}
	}
	return waiters, s.open(readOnly, func(files *[2]file) (err error) {
		for _, i := range order {
			err = cmp.Or(err, files[i].search(fileHeadLength, files[i].size, func(r *Record, at int64) {
				if w := waiters[r.Stream]; w != nil {
					w.add(r, i, at)
				}
			}))
		}
		return err
	})
}

func (w *waiter) add(r *Record, file int, at int64) {
	if r.Kind == void {
		w.voids = append(w.voids, recordLocation{at: uint32(at), length: uint32(r.length()), file: uint8(file)})
		w.Backlog = Backlog{}
		w.locations = nil
		return
	}
	if len(w.locations) == 0 {
		w.Whole = r.Kind == Create || r.Kind == FirstBytes
	}
	w.Bytes += int64(len(r.Data))
	w.locations = append(w.locations, recordLocation{at: uint32(at), length: uint32(r.length()), file: uint8(file), doubtful: true})
}

// open lends the retained directory's files to use. A file that is missing or has a bad head has the size
// 0.
func (s *retainedDir) open(flag int, use func(*[2]file) error) error {
	var files [2]file
	for i := range files {
		f, err := s.fs.OpenFile(path.Join(s.dir, fileName(i)), flag, 0)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err != nil {
			return err
		}
		defer func() { _ = f.Close() }()
		files[i].File = f
		if err := files[i].readHead(); err != nil && !errors.Is(err, ErrDamaged) {
			return err
		}
	}
	return use(&files)
}

func (s *retainedDir) unmark(inc chunk.Incarnation) error {
	s.erased = false
	return vfs.IgnoreMissing(cmp.Or(vfs.IgnoreMissing(s.fs.Remove(path.Join(s.dir, inc.String()))), s.fs.SyncDir(s.dir)))
}

// erase overwrites all but the records of some streams. Their cancelling records stay too, because a crash
// may leave a record that they cancel.
func (s *retainedDir) erase(waiters []*waiter) error {
	if s.erased {
		return nil
	}
	var keep [2][]recordLocation
	for _, w := range waiters {
		for _, p := range slices.Concat(w.locations, w.voids) {
			keep[p.file] = append(keep[p.file], p)
		}
	}
	err := s.open(readWrite, func(files *[2]file) (err error) {
		for i, f := range files {
			if f.File != nil {
				err = cmp.Or(err, eraseAllBut(f.File, keep[i]))
			}
		}
		return err
	})
	s.erased = err == nil
	return err
}

func eraseAllBut(f vfs.File, keep []recordLocation) error {
	slices.SortFunc(keep, func(a, b recordLocation) int { return cmp.Compare(a.at, b.at) })
	end := int64(fileHeadLength)
	for _, p := range keep {
		if err := writeZeros(f, end, int64(p.at)); err != nil {
			return err
		}
		end = int64(p.at + p.length)
	}
	return cmp.Or(f.Truncate(end), f.Datasync())
}

func writeZeros(f vfs.File, from, to int64) (err error) {
	for ; from < to && err == nil; from += int64(len(zeros)) {
		_, err = f.WriteAt(zeros[:min(to-from, int64(len(zeros)))], from)
	}
	return err
}
