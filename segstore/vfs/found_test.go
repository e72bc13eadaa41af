package vfs_test

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"syscall"
	"testing"

	"github.com/millrace/millrace/segstore/vfs"
)

// A file, and a lock, are found until their names lead nowhere or elsewhere, and
// found again when they are put back.
func TestFound(t *testing.T) {
	each(t, func(t *testing.T, fsys vfs.FS, dir string) {
		in := func(name string) string { return path.Join(dir, name) }
		open := map[string]func(name string) vfs.Named{
			"file": func(name string) vfs.Named { return create(t, fsys, name, "abc") },
			"lock": func(name string) vfs.Named {
				l, err := fsys.Lock(name)
				must(t, err)
				t.Cleanup(func() { _ = l.Close() })
				return l.(vfs.Named)
			},
		}
		for kind, open := range open {
			for how, c := range map[string]struct {
				lose func(folder string)
				back func(folder string) // nil: for good
			}{
				"removed": {func(d string) { must(t, fsys.Remove(d+"/a")) }, nil},
				"replaced": {func(d string) {
					create(t, fsys, d+"/b", "other")
					must(t, fsys.Rename(d+"/b", d+"/a"))
				}, nil},
				"renamed":        {func(d string) { must(t, fsys.Rename(d+"/a", d+"/b")) }, func(d string) { must(t, fsys.Rename(d+"/b", d+"/a")) }},
				"folder renamed": {func(d string) { must(t, fsys.Rename(d, d+".away")) }, func(d string) { must(t, fsys.Rename(d+".away", d)) }},
				"folder replaced": {func(d string) {
					must(t, fsys.Rename(d, d+".away"))
					must(t, fsys.MkdirAll(d, 0o755))
					create(t, fsys, d+"/a", "other")
				}, nil},
			} {
				t.Run(kind+" "+how, func(t *testing.T) {
					folder := in(kind + "-" + how)
					must(t, fsys.MkdirAll(folder, 0o755))
					n := open(folder + "/a")
					must(t, n.Found())
					must(t, n.Found())
					c.lose(folder)
					for range 2 {
						if err := n.Found(); !errors.Is(err, vfs.ErrGone) || errors.Is(err, os.ErrNotExist) {
							t.Fatalf("found: %v", err)
						}
					}
					if c.back != nil {
						c.back(folder)
						must(t, n.Found())
					}
				})
			}
		}
	})
}

// A sync of a file that is gone fails, and so does every later one.
func TestSyncer_missesFiles(t *testing.T) {
	each(t, func(t *testing.T, fsys vfs.FS, dir string) {
		f := create(t, fsys, path.Join(dir, "a"), "abc")
		s := vfs.NewSyncer(1)
		sync := func() error {
			synced := make(chan error, 1)
			s.Submit(f, func(err error) { synced <- err })
			return <-synced
		}
		must(t, sync())
		must(t, fsys.Remove(path.Join(dir, "a")))
		if err := sync(); !errors.Is(err, vfs.ErrGone) || errors.Is(err, vfs.ErrPoisoned) {
			t.Errorf("the first sync: %v", err)
		}
		if err := sync(); !errors.Is(err, vfs.ErrGone) || !errors.Is(err, vfs.ErrPoisoned) {
			t.Errorf("the next one: %v", err)
		}
		if st := s.Stats(); st.Failures != 1 {
			t.Errorf("%d failures", st.Failures)
		}
		must(t, s.Close())
	})
}

func TestFull(t *testing.T) {
	for err, want := range map[error]bool{syscall.ENOSPC: true, syscall.EDQUOT: true, syscall.EIO: false, vfs.ErrGone: false} {
		if got := vfs.Full(fmt.Errorf("seal: %w", &fs.PathError{Op: "write", Err: err})); got != want {
			t.Errorf("%v: %v", err, got)
		}
	}
}
