package wal

import (
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path"

	"github.com/millrace/millrace/segstore/segfile"
	"github.com/millrace/millrace/segstore/vfs"
)

// file is one of the log's two files. Log.mu guards it.
type file struct {
	vfs.File // nil if the file is missing or can't be trusted
	salt     uint64
	end      int64 // the position of the next record
	synced   int64 // the records before this position are durable
	size     int64 // the bytes that were ever written, zeros included
}

func (f *file) empty() bool { return f.end <= fileHeadLength }

// zeros is the most by which a file grows at once.
var zeros [256 << 10]byte

// grow writes zeros up to the next step after a position, if the file ends before it. Most syncs then overwrite
// blocks that exist, which changes no metadata and needs no free space.
//
// It writes whole pages, so that the kernel reads none. The first one includes the head.
func (f *file) grow(to, step, writeBytes int64) error {
	if f.size >= to {
		return nil
	}
	for end := to + (step-to%step)%step; f.size < end; {
		var head []byte
		if f.size == fileHeadLength {
			head = appendFileHead(nil, f.salt)
		}
		added := writeBytes - f.size%writeBytes
		if _, err := f.WriteVAt([][]byte{head, zeros[:added]}, f.size-int64(len(head))); err != nil {
			return err
		}
		f.size += added
	}
	return nil
}

// emptied durably gives a file a new salt (the seed of its checksums), which cancels its
// records. It creates the file if it is missing. The result replaces f, which stays open.
func emptied(fsys vfs.FS, name string, f vfs.File) (file, error) {
	var random [8]byte
	_, _ = rand.Read(random[:]) // never fails
	salt := be.Uint64(random[:])
	head := appendFileHead(nil, salt)
	var err error
	if f == nil || errors.Is(f.Found(), vfs.ErrGone) {
		f, err = create(fsys, name, head)
	} else if _, err = f.WriteAt(head, 0); err == nil {
		err = f.Datasync()
	}
	if err != nil {
		return file{}, err
	}
	size, err := f.Size()
	return file{File: f, salt: salt, end: fileHeadLength, synced: fileHeadLength, size: size}, err
}

func create(fsys vfs.FS, name string, head []byte) (vfs.File, error) {
	err := vfs.WriteFileSynced(fsys, name, head, segfile.FilePerm)
	if dir := path.Dir(name); errors.Is(err, fs.ErrNotExist) { // the folder was removed
		if err = errors.Join(fsys.MkdirAll(dir, segfile.DirPerm), fsys.SyncDir(path.Dir(dir))); err == nil {
			err = vfs.WriteFileSynced(fsys, name, head, segfile.FilePerm)
		}
	}
	if err != nil {
		return nil, err
	}
	return fsys.OpenFile(name, os.O_RDWR, 0)
}
