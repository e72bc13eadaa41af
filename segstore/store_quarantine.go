package segstore

import (
	"errors"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
	"github.com/millrace/millrace/segstore/wal"
)

// quarantine is the folder in which unknown and untrusted files wait for an operator.
type quarantine struct {
	fs      vfs.FS
	dataDir string
}

func (q quarantine) dir() string { return path.Join(q.dataDir, segfile.QuarantineDir) }

// streamsDir is the quarantine for what can't be moved to dir, because the streams are on another disk.
func (q quarantine) streamsDir() string {
	return path.Join(q.dataDir, segfile.StreamsDir, segfile.QuarantineDir)
}

// move durably moves a file or a folder to quarantine.
func (q quarantine) move(name string) error {
	err := q.moveTo(q.dir(), name)
	if errors.Is(err, syscall.EXDEV) && strings.HasPrefix(name, path.Dir(q.streamsDir())+"/") {
		return errors.Join(q.moveTo(q.streamsDir(), name), q.fs.SyncDir(path.Dir(q.streamsDir())))
	}
	return err
}

func (q quarantine) moveTo(dir, name string) error {
	to, err := q.freeName(dir, name)
	if err == nil {
		err = q.fs.Rename(name, to)
	}
	if err != nil {
		return fmt.Errorf("quarantine %s: %w", name, err)
	}
	return errors.Join(q.fs.SyncDir(dir), q.fs.SyncDir(path.Dir(name)))
}

// freeName returns a free name for something in quarantine.
func (q quarantine) freeName(dir, name string) (string, error) {
	if err := q.fs.MkdirAll(dir, segfile.DirPerm); err != nil { // somebody may have tidied up
		return "", err
	}
	flat := strings.ReplaceAll(strings.TrimPrefix(strings.TrimPrefix(name, q.dataDir), "/"), "/", "~")
	for i := 0; ; i++ {
		to := path.Join(dir, fmt.Sprintf("%s.%d", flat, i))
		if exists, err := vfs.Exists(q.fs, to); err != nil || !exists {
			return to, err
		}
	}
}

// copy durably copies a file to quarantine. Unreadable bytes become zeros if holes
// is set, and are an error otherwise.
func (q quarantine) copy(name string, gaps bool) error {
	to, err := q.freeName(q.dir(), name)
	if err != nil {
		return err
	}
	from, err := q.fs.OpenFile(name, os.O_RDONLY, 0)
	if err != nil {
		return err
	}
	defer func() { _ = from.Close() }()
	f, err := q.fs.OpenFile(to, os.O_RDWR|os.O_CREATE|os.O_EXCL, segfile.FilePerm)
	if err != nil {
		return err
	}
	if err = copyFile(f, from, gaps); err == nil {
		err = f.Sync()
	}
	return errors.Join(err, f.Close(), q.fs.SyncDir(q.dir()))
}

// copyFile falls back to single sectors after a read error, if holes is set.
func copyFile(to, from vfs.File, gaps bool) error {
	const sector = 4096
	size, err := from.Size()
	if err != nil {
		return err
	}
	buffer := make([]byte, 1<<20)
	for at, most := int64(0), len(buffer); at < size; {
		n, err := from.ReadAt(buffer[:min(int64(most), size-at)], at)
		switch {
		case n > 0:
		case !gaps:
			return err
		case most > sector:
			most = sector
			continue
		default:
			n = int(min(sector, size-at))
			clear(buffer[:n])
		}
		if _, err := to.WriteAt(buffer[:n], at); err != nil {
			return err
		}
		at += int64(n)
	}
	return nil
}

// purge removes the folders and files of some streams, and overwrites their records in damaged
// write-ahead logs.
func (q quarantine) purge(streams []chunk.Incarnation) error {
	return errors.Join(q.purgeIn(q.dir(), streams), q.purgeIn(q.streamsDir(), streams))
}

func (q quarantine) purgeIn(folder string, streams []chunk.Incarnation) error {
	found, err := q.fs.List(folder)
	if err != nil || len(found) == 0 {
		return vfs.IgnoreMissing(err)
	}
	for _, e := range found {
		name := path.Join(folder, e.Name)
		dir, isStream := strings.CutPrefix(e.Name, segfile.StreamsDir+"~")
		if end := strings.IndexAny(dir, "~."); end >= 0 {
			dir = dir[:end]
		}
		if _, inc, ours := segfile.ParseDirName(dir); isStream && ours && slices.Contains(streams, inc) {
			err = errors.Join(err, vfs.RemoveAll(q.fs, name))
		} else if e.IsRegular() && strings.HasPrefix(e.Name, segfile.JournalDir+"~"+wal.FilePrefix) {
			err = errors.Join(err, wal.EraseStreams(q.fs, name, streams))
		}
	}
	return errors.Join(err, q.fs.SyncDir(folder))
}
