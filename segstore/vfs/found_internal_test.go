package vfs

import (
	"errors"
	"os"
	"path"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"
)

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// A lock on a file system that numbers its files anew is found by what is written
// to it.
func TestFound_withoutNumbers(t *testing.T) {
	name := path.Join(t.TempDir(), "lock")
	l, err := OS{}.Lock(name)
	must(t, err)
	defer l.Close()
	must(t, l.(osLock).prove())
	must(t, l.(osLock).prove())
	must(t, os.Rename(name, name+".away"))
	if err := l.(osLock).prove(); !errors.Is(err, ErrGone) {
		t.Errorf("renamed: %v", err)
	}
	kept, err := os.ReadFile(name + ".away")
	must(t, err)
	must(t, os.WriteFile(name, kept, 0o600))
	if err := l.(osLock).prove(); !errors.Is(err, ErrGone) {
		t.Errorf("replaced by a copy: %v", err)
	}
}

// A process that can't open another file knows nothing of where its lock is. It must not
// take its disk for gone: a node does nothing more with that before its next start.
func TestFound_noDescriptorLeft(t *testing.T) {
	l, err := OS{}.Lock(path.Join(t.TempDir(), "lock"))
	must(t, err)
	defer l.Close()
	var before unix.Rlimit
	must(t, unix.Getrlimit(unix.RLIMIT_NOFILE, &before))
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &unix.Rlimit{Cur: 1, Max: before.Max}))
	err = l.(osLock).prove()
	must(t, unix.Setrlimit(unix.RLIMIT_NOFILE, &before))
	if !errors.Is(err, syscall.EMFILE) || errors.Is(err, ErrGone) {
		t.Errorf("found: %v", err)
	}
	must(t, l.(osLock).prove())
}
