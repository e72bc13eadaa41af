package backups

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/segstore/vfs"
)

// A folder holds any number of backups:
//
//	000001-20260301T020000Z/   a complete backup: MANIFEST and one file for each stream
//	incomplete/                the backup that is being written, or was interrupted
//	lock                       locked by the command that writes
//
// The number orders the backups, because a clock can go back.
const (
	manifestName   = "MANIFEST"
	incompleteName = "incomplete"
	lockName       = "lock"
)

var completeName = regexp.MustCompile(`^(\d{6,9})-\d{8}T\d{6}Z$`)

// numberOf returns the number of a complete backup, and 0 for another path.
func numberOf(path string) (number int) {
	if match := completeName.FindStringSubmatch(filepath.Base(path)); match != nil {
		number, _ = strconv.Atoi(match[1]) // nine digits fit
	}
	return number
}

// completeIn returns the paths of the complete backups in a folder, the newest first.
func completeIn(folder string) (paths []string, err error) {
	entries, err := os.ReadDir(folder)
	for _, entry := range entries {
		if numberOf(entry.Name()) > 0 {
			paths = append(paths, filepath.Join(folder, entry.Name()))
		}
	}
	slices.SortStableFunc(paths, func(a, b string) int { return numberOf(b) - numberOf(a) })
	return paths, err
}

func exists(folder, name string) bool {
	_, err := os.Lstat(filepath.Join(folder, name))
	return err == nil
}

// unfinishedBackup is a backup that is being written.
type unfinishedBackup struct {
	path string
	lock *os.File
}

// openDraft starts a backup in a folder, or continues the interrupted one.
func openDraft(folder string) (*unfinishedBackup, error) {
	path := filepath.Join(folder, incompleteName)
	if err := os.MkdirAll(path, folderPerm); err != nil {
		return nil, err
	}
	lock, err := openLocked(filepath.Join(folder, lockName))
	if err != nil {
		return nil, err
	}
	// An earlier run may have died between writing its manifest and renaming the folder.
	if err := os.Remove(filepath.Join(path, manifestName)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, errors.Join(err, lock.Close())
	}
	return &unfinishedBackup{path, lock}, nil
}

// commit writes the manifest, and returns the path that the complete backup gets.
func (d *unfinishedBackup) commit(m *archive.Manifest) (string, error) {
	if err := d.removeUnlisted(m); err != nil {
		return "", err
	}
	file, err := openLocked(filepath.Join(d.path, manifestName))
	if err != nil {
		return "", err
	}
	if err := errors.Join(m.Write(file), file.Sync(), file.Close(), vfs.OS{}.SyncDir(d.path)); err != nil {
		return "", err
	}
	folder := filepath.Dir(d.path)
	earlier, err := completeIn(folder)
	if err != nil {
		return "", err
	}
	number := 0
	if len(earlier) > 0 {
		number = numberOf(earlier[0])
	}
	_ = vfs.OS{}.SyncDir(filepath.Dir(folder)) // the folder may be new, but its parent need not be readable
	path := filepath.Join(folder, fmt.Sprintf("%06d-%s", number+1, m.Time.Format("20060102T150405Z")))
	return path, renameDurably(d.path, path)
}

// removeUnlisted removes the files of streams that were deleted since their export began.
func (d *unfinishedBackup) removeUnlisted(m *archive.Manifest) error {
	listed := map[string]bool{}
	for _, entry := range m.Streams {
		listed[entry.File()] = true
	}
	files, err := os.ReadDir(d.path)
	for _, file := range files {
		if strings.HasSuffix(file.Name(), archive.StreamSuffix) && !listed[file.Name()] {
			err = errors.Join(err, os.Remove(filepath.Join(d.path, file.Name())))
		}
	}
	return err
}

// backupsIn returns the backup that a folder is, or else those in it, the newest first.
func (s *session) backupsIn(folder string) ([]string, error) {
	paths, err := completeIn(folder)
	switch {
	case errors.Is(err, syscall.ENOTDIR):
		return nil, terminal.Usage("%s is not a folder", folder).Suggest("millrace stream import FILE NAME    for the file of one stream")
	case err != nil:
		return nil, err
	case exists(folder, manifestName):
		return []string{folder}, nil
	case len(paths) == 0:
		return nil, terminal.Fail(terminal.NotFound, "%s holds no complete backup", folder).
			Suggest("repeat millrace backup if it was interrupted", "millrace stream import FILE NAME    for a single file that is complete")
	case exists(folder, incompleteName):
		s.note("a newer backup is incomplete; the newest complete one is %s", paths[0])
	}
	return paths, nil
}

func readManifest(backup string) (*archive.Manifest, error) {
	file, err := os.Open(filepath.Join(backup, manifestName))
	if err != nil {
		return nil, err
	}
	defer file.Close()
	m, err := archive.ReadManifest(file)
	return m, inFile(file.Name(), err)
}
