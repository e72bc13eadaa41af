package peers

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// A cappedGroup is the folder of a control group whose processes may write to the disk only so often.
type cappedGroup string

// newCappedGroup caps the disk that holds the brokers' data. It knows both versions of control groups.
func newCappedGroup(writesMax int) (cappedGroup, error) {
	device, err := diskOf(os.TempDir())
	if err != nil {
		return "", err
	}
	root, file, rule := "/sys/fs/cgroup/blkio", "blkio.throttle.write_iops_device", "%s %d"
	if _, err := os.Stat(root); err != nil {
		root, file, rule = "/sys/fs/cgroup", "io.max", "%s wiops=%d"
	}
	dir, err := os.MkdirTemp(root, "millrace-bench-")
	if err != nil {
		return "", err
	}
	if err := writeControl(filepath.Join(dir, file), fmt.Sprintf(rule, device, writesMax)); err != nil {
		_ = os.Remove(dir) // the first error says more
		return "", err
	}
	return cappedGroup(dir), nil
}

// diskOf returns major:minor of the whole disk below a path. A partition can't be capped.
func diskOf(path string) (string, error) {
	var stat unix.Stat_t
	if err := unix.Stat(path, &stat); err != nil {
		return "", err
	}
	dir := fmt.Sprintf("/sys/dev/block/%d:%d/", unix.Major(stat.Dev), unix.Minor(stat.Dev))
	if _, err := os.Stat(dir + "partition"); err == nil {
		dir += "../"
	}
	device, err := os.ReadFile(dir + "dev")
	return strings.TrimSpace(string(device)), err
}

// writeControl writes to a file of the kernel. It fails if the folder is an ordinary one.
func writeControl(path, text string) error {
	if _, err := os.Stat(path); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0)
}

func canCapDisk() error {
	group, err := newCappedGroup(1000)
	if err != nil {
		return fmt.Errorf("the disk can't be capped: %w", err)
	}
	return os.Remove(string(group))
}

// capDisk caps the processes until the test ends, and then kills them.
func capDisk(t *testing.T, writesMax int, pids []int) {
	group, err := newCappedGroup(writesMax)
	check(t, err)
	t.Cleanup(func() {
		for _, pid := range pids {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have ended already
		}
		await(t, "an empty control group", func() error { return os.Remove(string(group)) })
	})
	for _, pid := range pids {
		check(t, writeControl(filepath.Join(string(group), "cgroup.procs"), strconv.Itoa(pid)))
	}
}
