package offline

import (
	"cmp"
	"io"
	"io/fs"
	"maps"
	"os"
	"path"
	"slices"
	"sync"
	"syscall"

	"github.com/millrace/millrace/segstore/vfs"
)

// Overlay returns a copy-on-write view of a directory, whose root is "/". Changes stay in memory. A store
// that is opened on it recovers exactly as the node's next start will, and leaves the files as they are.
func Overlay(base vfs.FS, dir string) vfs.FS {
	return &overlay{base: base, root: &inode{source: dir, mode: fs.ModeDir}}
}

type overlay struct {
	base vfs.FS
	mu   sync.Mutex // guards all inodes
	root *inode
}

// inode is a file or a directory of an overlay.
type inode struct {
	source   string // its name in the base, or "" if it is new
	mode     fs.FileMode
	children map[string]*inode // nil until the directory is read
	// A file has the first inherited bytes of its source, zeros up to size, and then the writes in order.
	inherited, size int64
	writes          []extent
}

func (o *overlay) children(dir string) (map[string]*inode, error) {
	n, err := o.find(dir)
	switch {
	case err != nil:
		return nil, err
	case !n.mode.IsDir():
		return nil, &fs.PathError{Op: "list", Path: dir, Err: syscall.ENOTDIR}
	case n.children != nil:
		return n.children, nil
	}
	entries, err := o.base.List(n.source)
	if err != nil {
		return nil, err
	}
	n.children = map[string]*inode{}
	for _, e := range entries {
		n.children[e.Name] = &inode{source: path.Join(n.source, e.Name), mode: e.Mode, inherited: e.Size, size: e.Size}
	}
	return n.children, nil
}

func (o *overlay) find(name string) (*inode, error) {
	if path.Dir(name) == name {
		return o.root, nil
	}
	siblings, err := o.children(path.Dir(name))
	if n := siblings[path.Base(name)]; n != nil || err != nil {
		return n, err
	}
	return nil, &fs.PathError{Op: "open", Path: name, Err: fs.ErrNotExist}
}

// link gives a name to an inode, or removes the name if that is nil.
func (o *overlay) link(name string, n *inode) error {
	siblings, err := o.children(path.Dir(name))
	delete(siblings, path.Base(name))
	if err == nil && n != nil {
		siblings[path.Base(name)] = n
	}
	return err
}

func (o *overlay) OpenFile(name string, flag int, perm fs.FileMode) (vfs.File, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(name)
	switch {
	case err != nil && flag&os.O_CREATE != 0:
		n = &inode{mode: perm}
		err = o.link(name, n)
	case err != nil:
	case flag&os.O_EXCL != 0:
		err = &fs.PathError{Op: "open", Path: name, Err: fs.ErrExist}
	case flag&os.O_TRUNC != 0:
		n.truncate(0)
	}
	f := &overlayFile{mu: &o.mu, inode: n, name: name}
	if err == nil && n.source != "" {
		f.base, err = o.base.OpenFile(n.source, os.O_RDONLY, 0)
	}
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (o *overlay) Remove(name string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	_, err := o.find(name)
	return cmp.Or(err, o.link(name, nil))
}

func (o *overlay) Rename(oldName, newName string) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(oldName)
	if err == nil {
		err = o.link(newName, n)
	}
	if err != nil {
		return err
	}
	return o.link(oldName, nil)
}

func (o *overlay) MkdirAll(dir string, perm fs.FileMode) error {
	if parent := path.Dir(dir); parent != dir {
		if err := o.MkdirAll(parent, perm); err != nil {
			return err
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if _, err := o.find(dir); err == nil {
		return nil
	}
	return o.link(dir, &inode{mode: fs.ModeDir | perm, children: map[string]*inode{}})
}

func (o *overlay) List(dir string) (entries []vfs.Entry, _ error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	children, err := o.children(dir)
	for _, name := range slices.Sorted(maps.Keys(children)) {
		entries = append(entries, vfs.Entry{Name: name, Size: children[name].size, Mode: children[name].mode})
	}
	return entries, err
}

func (o *overlay) Stat(name string) (vfs.Entry, error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	n, err := o.find(name)
	if err != nil {
		return vfs.Entry{}, err
	}
	return vfs.Entry{Name: path.Base(name), Size: n.size, Mode: n.mode}, nil
}

func (*overlay) SyncDir(string) error                            { return nil }
func (*overlay) SyncTree(_ string, write func(bool) error) error { return write(true) }
func (o *overlay) FreeSpace(string) (uint64, error)              { return o.base.FreeSpace(o.root.source) }
func (o *overlay) Capacity(string) (uint64, error)               { return o.base.Capacity(o.root.source) }

// Lock excludes nobody, because nobody else sees the overlay.
func (o *overlay) Lock(name string) (io.Closer, error) { return o.OpenFile(name, os.O_CREATE, 0) }
