package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"path"

	"github.com/millrace/millrace/segstore/retention"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// correctionsName is the file in the data directory that holds the clock corrections. They
// record when messages got timestamps that were too low, so that retention does not delete
// those early.
const correctionsName = "CLOCK"

// Corrections returns what SaveCorrections has written. Most nodes never have any.
//
// Errors: retention.ErrCorrections, I/O errors.
func (s *Store) Corrections() (list retention.Corrections, err error) {
	name := path.Join(s.dir, correctionsName)
	content, err := vfs.ReadFile(s.fs, name)
	if err == nil {
		list, err = retention.DecodeCorrections(content)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", name, err)
	}
	return list, nil
}

// SaveCorrections replaces the corrections durably. One goroutine calls it at a time.
func (s *Store) SaveCorrections(list retention.Corrections) error {
	return vfs.WriteFileSynced(s.fs, path.Join(s.dir, correctionsName), list.Encode(), segfile.FilePerm)
}
