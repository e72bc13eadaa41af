package vfs

import (
	"bytes"
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"

	"golang.org/x/sys/unix"
)

// A program can write and sync a file that has lost its name, without any error. So Found
// looks the name up and compares device and inode with those of the open file.
//
// Some network and FUSE file systems renumber files. There, equal numbers prove that two
// files are the same, but different numbers need a second check.

// fileID identifies an open file.
type fileID struct{ device, inode uint64 }

func fileIDOf(st *unix.Stat_t) fileID { return fileID{uint64(st.Dev), uint64(st.Ino)} } //nolint:unconvert // of other types elsewhere

// Found implements File. If the inode numbers differ, it compares length and modification
// time. Directly after a write, no other file has the same.
func (f *osFile) Found() error {
	if at := f.at.Load(); at != nil && leadsTo(f.Name(), *at) {
		return nil
	}
	var named unix.Stat_t
	if err := lookUp(f.Name(), &named); err != nil {
		return err
	}
	opened, err := fstat(f.File)
	if err != nil {
		return err
	}
	at := fileIDOf(&opened)
	f.at.Store(&at)
	if at == fileIDOf(&named) || opened.Size == named.Size && opened.Mtim == named.Mtim {
		return nil
	}
	return gone(f.Name())
}

func fstat(f *os.File) (st unix.Stat_t, err error) {
	conn, err := f.SyscallConn()
	if err != nil {
		return st, err
	}
	if lent := conn.Control(func(fd uintptr) {
		err = retryInterrupted(func() error { return unix.Fstat(int(fd), &st) })
	}); lent != nil {
		return st, lent
	}
	if err != nil {
		err = &fs.PathError{Op: "fstat", Path: f.Name(), Err: err}
	}
	return st, err
}

// lookUp returns the file that a name leads to, or ErrGone if there is none.
func lookUp(name string, st *unix.Stat_t) error {
	err := retryInterrupted(func() error { return unix.Lstat(name, st) })
	switch {
	case errors.Is(err, unix.ENOENT), errors.Is(err, unix.ENOTDIR):
		return gone(name)
	case err != nil:
		return &fs.PathError{Op: "lstat", Path: name, Err: err}
	}
	return nil
}

func gone(name string) error { return &fs.PathError{Op: "find", Path: name, Err: ErrGone} }

// osLock is a locked file. Nobody else writes to it.
type osLock struct {
	*os.File
	at fileID
}

// Found implements Named.
func (l osLock) Found() error {
	if leadsTo(l.Name(), l.at) {
		return nil
	}
	var named unix.Stat_t
	if err := lookUp(l.Name(), &named); err != nil || fileIDOf(&named) == l.at {
		return err
	}
	// The open file may have a new number too.
	if opened, err := fstat(l.File); err != nil || fileIDOf(&opened) == fileIDOf(&named) {
		return err
	}
	return l.prove()
}

// prove writes something new to the file and reads it under the file's name.
func (l osLock) prove() error {
	token := make([]byte, 16)
	read := make([]byte, 16)
	_, _ = rand.Read(token) // never fails
	if _, err := l.WriteAt(token, 0); err != nil {
		return err
	}
	f, err := os.OpenFile(l.Name(), os.O_RDONLY|unix.O_NOFOLLOW, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, unix.ENOTDIR), errors.Is(err, unix.ELOOP):
		return gone(l.Name())
	case err != nil: // it may be there: this process has too many open files, say
		return err
	}
	defer f.Close()
	if _, err := io.ReadFull(f, read); err != nil || !bytes.Equal(read, token) {
		return gone(l.Name())
	}
	return nil
}
