package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"time"
)

// A tree maps relative paths to files. It takes no times, owners or permissions from the
// builder's disk, so its archive is the same everywhere.
type tree map[string]file

type file struct {
	data  []byte
	mode  fs.FileMode
	owner int // user and group
}

func plain(data []byte) file { return file{data: data, mode: 0o644} }

func readTree(dir string) (tree, error) {
	t := tree{}
	disk := os.DirFS(dir)
	return t, fs.WalkDir(disk, ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		data, err := fs.ReadFile(disk, name)
		t[name] = plain(data)
		return err
	})
}

func (t tree) names() []string { return slices.Sorted(maps.Keys(t)) }

// graft adds the files of another tree below dir.
func (t tree) graft(dir string, other tree) {
	for name, f := range other {
		t[path.Join(dir, name)] = f
	}
}

// save writes a tree of regular files to disk.
func (t tree) save(dir string) error {
	for name, f := range t {
		to := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
			return err
		}
		if err := os.WriteFile(to, f.data, f.mode); err != nil {
			return err
		}
	}
	return nil
}

// tarGz returns an archive of the files and their parent folders.
func (t tree) tarGz(modified time.Time) ([]byte, error) {
	all := tree{}
	for name := range t {
		for dir := path.Dir(name); dir != "."; dir = path.Dir(dir) {
			all[dir] = file{mode: fs.ModeDir | 0o755}
		}
	}
	maps.Copy(all, t)
	var archive bytes.Buffer
	w := tar.NewWriter(&archive)
	for _, name := range all.names() {
		f := all[name]
		header := tar.Header{Name: name, Mode: int64(f.mode.Perm()), Size: int64(len(f.data)), Uid: f.owner, Gid: f.owner, ModTime: modified}
		if f.mode.IsDir() {
			header.Name = name + "/"
			header.Typeflag = tar.TypeDir
		}
		if err := w.WriteHeader(&header); err != nil {
			return nil, err
		}
		if _, err := w.Write(f.data); err != nil {
			return nil, err
		}
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return gzipped(archive.Bytes()), nil
}

func gzipped(data []byte) []byte {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	_, _ = w.Write(data) // a buffer never fails
	_ = w.Close()
	return packed.Bytes()
}
