package admin

import (
	"errors"
	"io/fs"
	"path/filepath"

	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/segstore/offline"
	"github.com/millrace/millrace/segstore/vfs"
)

// files returns the file system to read. For a running node, the active segment, which is not
// sealed yet, appears to end after the last chunk that is known to be complete.
func (f StreamFolder) files() vfs.FS {
	if f.until == 0 {
		return vfs.OS{}
	}
	return runningFiles{vfs.OS{}, f}
}

// runningFiles hides what a running node may be writing right now.
type runningFiles struct {
	vfs.FS
	folder StreamFolder
}

func (r runningFiles) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	file, err := r.FS.OpenFile(name, flag, perm)
	if err != nil || filepath.Ext(name) != ".seg" {
		return file, err
	}
	end, err := r.folder.writtenEnd(name)
	if err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return truncatedFile{file, end}, nil
}

var errBehind = errors.New("behind the last written chunk")

// writtenEnd returns the position after the last complete chunk. Bad bytes before it are
// damage and remain visible. A sealed file is complete to its end.
func (f StreamFolder) writtenEnd(name string) (end int64, err error) {
	var last chunk.LSN
	err = offline.DumpFile(vfs.OS{}, name, f.inc, func(d *offline.DumpedChunk) error {
		if d.Footer == nil && last >= f.until {
			return errBehind
		}
		if d.Err == nil && d.Footer == nil {
			last = d.Header.LSN
		}
		end = d.Position + d.Bytes
		return nil
	})
	if errors.Is(err, errBehind) {
		err = nil
	}
	return end, err
}

// truncatedFile reports a smaller size than the file has.
type truncatedFile struct {
	vfs.File
	end int64
}

func (f truncatedFile) Size() (int64, error) { return f.end, nil }
