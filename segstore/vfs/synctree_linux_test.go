package vfs

import (
	"errors"
	"os"
	"path"
	"testing"

	"golang.org/x/sys/unix"
)

func TestSyncTree_trustsOnlyKnownSystems(t *testing.T) {
	for _, c := range []struct {
		release string
		system  unix.Statfs_t
		want    bool
	}{
		{"6.1.0-18-amd64", unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC}, true},
		{"10.0", unix.Statfs_t{Type: unix.XFS_SUPER_MAGIC}, true},
		{"5.15.0", unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC}, false},
		{"", unix.Statfs_t{Type: unix.EXT4_SUPER_MAGIC}, false},
		{"6.1.0", unix.Statfs_t{Type: unix.FUSE_SUPER_MAGIC}, false},
		{"6.1.0", unix.Statfs_t{Type: unix.NFS_SUPER_MAGIC}, false},
	} {
		if got := syncfsReliable(c.release, &c.system); got != c.want {
			t.Errorf("kernel %q, file system %#x: trusted is %v", c.release, c.system.Type, got)
		}
	}
}

func TestSyncTree_doesNotCoverAnotherDevice(t *testing.T) {
	dir := t.TempDir()
	must(t, os.Mkdir(path.Join(dir, "here"), 0o700))
	d, err := os.Open(dir)
	must(t, err)
	defer d.Close()
	if !onOneDevice(d) {
		t.Error("a plain folder counts as another device")
	}
	must(t, os.Symlink("/proc", path.Join(dir, "elsewhere")))
	covered := true
	must(t, OS{}.SyncTree(dir, func(c bool) error { covered = c; return nil }))
	if covered {
		t.Error("the caller was not told to sync its files")
	}
}

func TestSyncTree_returnsTheErrorOfAWrite(t *testing.T) {
	if err := (OS{}).SyncTree(t.TempDir(), func(bool) error { return unix.ENOSPC }); !errors.Is(err, unix.ENOSPC) {
		t.Errorf("got %v, want ENOSPC", err)
	}
}
