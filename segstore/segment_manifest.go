package segstore

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/manifest"
	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// manifestFile appends records to a stream's MANIFEST. It opens the file for
// each, since they are rare and an idle log owns no descriptor.
type manifestFile struct {
	fs  vfs.FS
	dir string
	inc chunk.Incarnation
	// folder, if set, may have directory entries that are not durable yet.
	folder *folder
	// state is what the file says, nil while that is not known.
	state *manifest.State
	size  int64
	// nameInDoubt is set while the file has no records, and no sync of this process has covered its name.
	nameInDoubt bool
	// broken holds the error of a failed sync. The file's content is unknown from then on.
	broken error
}

func (m *manifestFile) path() string { return path.Join(m.dir, segfile.ManifestName) }

// syncNames makes the names of the stream's files durable. It must precede every change, because the node's
// write-ahead log can restore only the first record.
func (m *manifestFile) syncNames() error {
	if m.folder == nil {
		return nil
	}
	if err := m.folder.syncNames(); err != nil {
		m.broken = fmt.Errorf("%w: %w", ErrPoisoned, err)
		return m.broken
	}
	return nil
}

// append writes one record and syncs it.
func (m *manifestFile) append(r *manifest.Record) error {
	if m.broken != nil {
		return m.broken
	}
	if err := m.syncNames(); err != nil {
		return err
	}
	f, err := m.fs.OpenFile(m.path(), os.O_RDWR, 0)
	if errors.Is(err, fs.ErrNotExist) && m.state != nil {
		if there, _ := vfs.Exists(m.fs, m.dir); there { // somebody has removed the file alone
			return m.rewrite(append(m.state.Records(), *r))
		}
	}
	if err != nil {
		return fmt.Errorf("append %s record: %w", r.Kind, err)
	}
	b := manifest.AppendRecord(nil, m.inc, r)
	if _, err := f.WriteAt(b, m.size); err != nil {
		m.broken = f.Truncate(m.size)
		return errors.Join(fmt.Errorf("append %s record: %w", r.Kind, err), f.Close())
	}
	if err = f.Datasync(); err == nil && m.nameInDoubt {
		err = m.fs.SyncDir(m.dir)
	}
	if err != nil {
		m.broken = fmt.Errorf("%w: MANIFEST: %w", ErrPoisoned, err)
		return errors.Join(m.broken, f.Close())
	}
	m.size += int64(len(b))
	m.nameInDoubt = false
	return f.Close()
}

// resync makes the records that were read durable, before anything relies on them. Only the
// last record is in doubt: its writer may have died before the sync, or the sync may have
// failed. The kernel may then consider the pages clean, so resync writes the same bytes
// again.
func (m *manifestFile) resync(records []manifest.Record) error {
	f, err := m.fs.OpenFile(m.path(), os.O_RDWR, 0)
	if err != nil {
		return err
	}
	if n := len(records); n > 0 {
		last := manifest.AppendRecord(nil, m.inc, &records[n-1])
		_, err = f.WriteAt(last, m.size-int64(len(last)))
	}
	if err == nil {
		err = f.Datasync()
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return err
	}
	return m.fs.SyncDir(m.dir)
}

// rewrite replaces the file by one that holds these records only.
func (m *manifestFile) rewrite(records []manifest.Record) error {
	if err := m.syncNames(); err != nil {
		return err
	}
	b := manifest.Encode(m.inc, records)
	if err := vfs.WriteFileSynced(m.fs, m.path(), b, segfile.FilePerm); err != nil {
		m.broken = fmt.Errorf("%w: MANIFEST: %w", ErrPoisoned, err)
		return m.broken
	}
	m.size = int64(len(b))
	return nil
}
