package vfs

import "io/fs"

// Anchor returns a file system whose operations by name fail once lock is no longer found
// under its own name. So a node can't write to a data directory that was moved, or that
// another disk was mounted over.
func Anchor(fsys FS, lock Named) FS { return anchored{fsys, lock} }

type anchored struct {
	FS
	lock Named
}

func (a anchored) OpenFile(name string, flag int, perm fs.FileMode) (File, error) {
	if err := a.lock.Found(); err != nil {
		return nil, err
	}
	return a.FS.OpenFile(name, flag, perm)
}

func (a anchored) Remove(name string) error {
	if err := a.lock.Found(); err != nil {
		return err
	}
	return a.FS.Remove(name)
}

func (a anchored) Rename(oldName, newName string) error {
	if err := a.lock.Found(); err != nil {
		return err
	}
	return a.FS.Rename(oldName, newName)
}

func (a anchored) MkdirAll(dir string, perm fs.FileMode) error {
	if err := a.lock.Found(); err != nil {
		return err
	}
	return a.FS.MkdirAll(dir, perm)
}

func (a anchored) List(dir string) ([]Entry, error) {
	if err := a.lock.Found(); err != nil {
		return nil, err
	}
	return a.FS.List(dir)
}

func (a anchored) Stat(name string) (Entry, error) {
	if err := a.lock.Found(); err != nil {
		return Entry{}, err
	}
	return a.FS.Stat(name)
}

func (a anchored) SyncDir(dir string) error {
	if err := a.lock.Found(); err != nil {
		return err
	}
	return a.FS.SyncDir(dir)
}

func (a anchored) SyncTree(dir string, write func(covered bool) error) error {
	if err := a.lock.Found(); err != nil {
		return err
	}
	return a.FS.SyncTree(dir, write)
}
