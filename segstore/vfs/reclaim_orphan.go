package vfs

import (
	"errors"
	"io/fs"
	"os"
	"path"
	"time"
)

// stepBytes is how much one step frees. Files are only ever truncated at a multiple of it.
//
// After sendfile returns, the socket still refers to the file's pages. A truncation leaves the
// content of the pages beyond it alone, but it zeroes the rest of a folio (an aligned group of
// pages) that it splits. No folio exceeds a huge page, which has one page for each 8-byte entry of
// a page table. A step has that size, usually 2 MiB, because a larger one would hold up syncs for longer.
var stepBytes = int64(os.Getpagesize()) * int64(os.Getpagesize()/8)

// readersTimeout bounds the wait for a file's readers. After it, the last of them frees the file.
const readersTimeout = 2 * time.Minute

var errInUse = errors.New("reclaim: the file is open elsewhere")

// orphan is an open file whose name was removed.
type orphan struct {
	file    *os.File
	removed time.Time
	durable bool // a power loss can't bring the name back
}

// shrink frees one step if that is safe, and reports whether to call it again. It gives up
// after any error, because closing the file frees it too.
func (o *orphan) shrink() (again bool) {
	if !o.durable {
		o.durable = syncRemoval(o.file.Name()) == nil
		return o.durable
	}
	if err := exclusive(o.file); err != nil {
		return errors.Is(err, errInUse) && time.Since(o.removed) < readersTimeout
	}
	info, err := o.file.Stat()
	if err != nil || info.Size() <= stepBytes {
		return false
	}
	return o.file.Truncate((info.Size()-1)/stepBytes*stepBytes) == nil
}

// syncRemoval syncs the nearest directory above name that still exists.
func syncRemoval(name string) error {
	dir := path.Dir(name)
	err := OS{}.SyncDir(dir)
	if errors.Is(err, fs.ErrNotExist) && dir != name {
		return syncRemoval(dir)
	}
	return err
}
