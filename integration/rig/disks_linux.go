package rig

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// SmallDisk mounts a file system of the given size. It skips the test without root.
func SmallDisk(t *testing.T, size string) string {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("mount", "-t", "tmpfs", "-o", "size="+size, "tmpfs", dir).CombinedOutput(); err != nil {
		t.Skipf("mounting a small file system takes root: %v: %s", err, out)
	}
	t.Cleanup(func() {
		if out, err := exec.Command("umount", "-l", dir).CombinedOutput(); err != nil {
			t.Errorf("unmount %s: %v: %s", dir, err, out)
		}
	})
	return dir
}

// LowDisk is a node on a disk of 48 MiB: low below 15 MiB, alarm below 12 MiB,
// floor at 3 MiB.
type LowDisk struct {
	*NumberedNode
	Disk string
}

const (
	MiB        = 1 << 20
	AlarmBelow = 12 * MiB
	LowBelow   = 15 * MiB
)

func NewLowDisk(t *testing.T, args ...string) *LowDisk {
	t.Helper()
	disk := SmallDisk(t, "48m")
	args = append([]string{"--disk-free-min", fmt.Sprint(AlarmBelow), "--disk-free-min-percent", "0"}, args...)
	d := &LowDisk{&NumberedNode{T: t, Node: harness.StartIn(t, filepath.Join(disk, "data"), args...), Next: map[string]int{}}, disk}
	d.Connect()
	return d
}

// Leave resizes a ballast file so that the given number of bytes stays free.
func (d *LowDisk) Leave(bytes int64) {
	d.T.Helper()
	var st syscall.Statfs_t
	harness.Must(d.T, syscall.Statfs(d.Disk, &st))
	name := filepath.Join(d.Disk, "ballast")
	file, err := os.OpenFile(name, os.O_RDWR|os.O_CREATE, 0o600)
	harness.Must(d.T, err)
	defer file.Close()
	info, err := file.Stat()
	harness.Must(d.T, err)
	size := info.Size() + int64(st.Bavail)*st.Bsize - bytes
	if size <= info.Size() {
		harness.Must(d.T, file.Truncate(max(size, 0)))
		return
	}
	harness.Must(d.T, syscall.Fallocate(int(file.Fd()), 0, 0, size))
}
