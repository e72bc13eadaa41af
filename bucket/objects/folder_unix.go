//go:build unix

package objects

import (
	"io/fs"
	"os"
	"syscall"
)

// share opens a file or directory to the root's group, if that group may write to the root. So nodes with
// different user ids can use one folder, whatever their umask. It ignores errors: only the owner may change
// a mode, and some shares have none.
func (f *folder) share(name string, mode fs.FileMode) {
	const groupWrites = 0o020
	root, err := os.Stat(f.root)
	if err != nil || root.Mode()&groupWrites == 0 {
		return
	}
	if own, err := os.Lstat(name); err != nil || own.Mode()&(groupWrites|fs.ModeSymlink) != 0 {
		return
	}
	if ids, ok := root.Sys().(*syscall.Stat_t); ok && os.Lchown(name, -1, int(ids.Gid)) == nil {
		_ = os.Chmod(name, mode)
	}
}
