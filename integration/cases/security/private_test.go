//go:build cases

package security

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// readable lists what users other than the owner can read below dir, by what the
// folders and files there allow them.
func readable(t *testing.T, dir string) (list []string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		info, err := e.Info()
		switch {
		case err != nil:
			return err
		case info.Mode()&0o044 != 0:
			list = append(list, strings.TrimPrefix(path, dir)+" "+info.Mode().String())
		}
		if e.IsDir() && info.Mode()&0o011 == 0 {
			return fs.SkipDir
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return list
}

// open gives everybody the right to read all that is in dir, as releases before
// this rule did.
func open(t *testing.T, dir string) {
	t.Helper()
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err == nil && e.IsDir() {
			return os.Chmod(path, 0o755)
		} else if err == nil {
			return os.Chmod(path, 0o644)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func permissions(t *testing.T, path string) fs.FileMode {
	t.Helper()
	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Mode().Perm()
}

// TestPrivate_data: no other user of the machine can read messages, whether a node
// makes its data directory or finds one that is open to all.
func TestPrivate_data(t *testing.T) {
	t.Parallel()
	parent := filepath.Join(t.TempDir(), "srv")
	n := harness.StartIn(t, filepath.Join(parent, "data"))
	rig.NewWorld(t, n)
	if list := readable(t, n.DataDir); len(list) > 0 {
		t.Errorf("others can read what a new node keeps: %q", list)
	}
	if is := permissions(t, parent); is != 0o755 {
		t.Errorf("the folder above the data directory is %v, want it open to all", is)
	}
	if err := os.Chmod(n.DataDir, 0o755); err != nil {
		t.Fatal(err)
	}
	if list := readable(t, n.DataDir); len(list) != 1 {
		t.Errorf("once its directory is open, others can read what is in it: %q", list)
	}

	n.Stop()
	open(t, n.DataDir)
	n.Restart()
	if list := readable(t, n.DataDir); len(list) > 0 || permissions(t, n.DataDir) != 0o700 {
		t.Errorf("the directory is %v, and others can read %q", permissions(t, n.DataDir), list)
	}
	if !strings.Contains(n.LogSinceStart(), "other users can't open this folder any more: folder="+n.DataDir) {
		t.Error("the log does not tell that the directory was closed to others")
	}
	began := n.LogSinceStart()
	n.Stop()
	n.Restart()
	if strings.Contains(n.LogSinceStart(), "other users") {
		t.Errorf("the log tells it again:\n%s", strings.TrimPrefix(n.LogSinceStart(), began))
	}
}

// A data directory with other users' folders stays open to those users, but its messages do not.
func TestPrivate_sharedFolder(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	others := filepath.Join(dir, "pictures")
	if err := os.Mkdir(others, 0o755); err != nil {
		t.Fatal(err)
	}
	n := harness.StartIn(t, dir)
	rig.NewWorld(t, n)
	n.Stop()
	open(t, dir)
	n.Restart()
	for _, path := range []string{dir, others} {
		if is := permissions(t, path); is != 0o755 {
			t.Errorf("%s is %v, want it open to all", path, is)
		}
	}
	for _, path := range readable(t, dir) {
		if strings.Count(path, "/") > 1 {
			t.Errorf("others can read %s", path)
		}
	}
}

// TestPrivate_volumeOfRoot: a node whose data directory belongs to root, as volumes
// of containers do, can't close it to others. It warns and works.
func TestPrivate_volumeOfRoot(t *testing.T) {
	t.Parallel()
	const user = 10001
	dir := harness.OpenDir(t)
	if err := os.Chown(dir, -1, user); err != nil {
		t.Skipf("only root can make a volume for another user: %v", err)
	}
	if err := os.Chmod(dir, 0o775|fs.ModeSetgid); err != nil {
		t.Fatal(err)
	}
	n := harness.StartAs(t, user, dir)
	rig.NewWorld(t, n)
	if list := rig.Warnings(n.Log()); len(list) != 1 || !strings.Contains(list[0], "other users can open these folders") {
		t.Errorf("the node warns of %q, want it to warn once of its directory", list)
	}
	if list := readable(t, dir); len(list) != 1 {
		t.Errorf("others can read %q, want them to see names alone", list)
	}
}
