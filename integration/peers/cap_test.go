package peers

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"golang.org/x/sys/unix"
)

// caps limit what a broker gets of the machine. 0 is no limit.
type caps struct {
	writes, readBytes int64 // each second, on the disk that holds the brokers' data
	memoryBytes       int64 // with the page cache
}

// cappedGroups are the folders of control groups, by the folder that their processes come from.
// Version 1 of control groups has a tree for each controller, and version 2 has one for all.
type cappedGroups map[string]string

func newCappedGroups(c caps) (cappedGroups, error) {
	device, err := diskOf(os.TempDir())
	if err != nil {
		return nil, err
	}
	groups := cappedGroups{}
	for _, limit := range []struct {
		value                    int64
		controller               string // of version 1
		file1, rule1, file, rule string
	}{
		{c.writes, "blkio", "blkio.throttle.write_iops_device", device + " %d", "io.max", device + " wiops=%d"},
		{c.readBytes, "blkio", "blkio.throttle.read_bps_device", device + " %d", "io.max", device + " rbps=%d"},
		{c.memoryBytes, "memory", "memory.limit_in_bytes", "%d", "memory.max", "%d"},
	} {
		if limit.value == 0 || err != nil {
			continue
		}
		// In version 2, only the root may have both processes and groups with limits.
		own, version1 := ownGroup(limit.controller)
		parent, file, rule := "/sys/fs/cgroup", limit.file, limit.rule
		if version1 {
			parent = own
			file = limit.file1
			rule = limit.rule1
		}
		if groups[own] == "" {
			groups[own], err = os.MkdirTemp(parent, "millrace-bench-")
		}
		if err == nil {
			err = writeControl(filepath.Join(groups[own], file), fmt.Sprintf(rule, limit.value))
		}
	}
	if err != nil {
		_ = groups.remove() // the first error says more
		return nil, err
	}
	return groups, nil
}

// ownGroup returns the folder of this process's group for a controller.
func ownGroup(controller string) (dir string, version1 bool) {
	text, _ := os.ReadFile("/proc/self/cgroup") // without it, making a group fails
	for line := range strings.SplitSeq(string(text), "\n") {
		if _, path, ok := strings.Cut(line, ":"+controller+":"); ok {
			return filepath.Join("/sys/fs/cgroup", controller, path), true
		}
		if path, ok := strings.CutPrefix(line, "0::"); ok {
			dir = filepath.Join("/sys/fs/cgroup", path)
		}
	}
	return dir, false
}

func moveProcess(pid, group string) error {
	return writeControl(filepath.Join(group, "cgroup.procs"), pid)
}

func (g cappedGroups) enter(t *testing.T, pids ...int) {
	for _, group := range g {
		for _, pid := range pids {
			check(t, moveProcess(strconv.Itoa(pid), group))
		}
	}
}

// around starts processes inside the groups, so that they know their limits from the start.
func (g cappedGroups) around(t *testing.T, start func()) {
	g.enter(t, os.Getpid())
	defer func() {
		for own := range g {
			check(t, moveProcess(strconv.Itoa(os.Getpid()), own))
		}
	}()
	start()
}

// remove moves the processes back, and deletes the groups.
func (g cappedGroups) remove() (err error) {
	for own, group := range g {
		pids, _ := os.ReadFile(filepath.Join(group, "cgroup.procs")) // Remove reports what is wrong
		for pid := range strings.FieldsSeq(string(pids)) {
			_ = moveProcess(pid, own) // it may have ended meanwhile
		}
		if failure := os.Remove(group); !errors.Is(failure, os.ErrNotExist) {
			err = errors.Join(err, failure)
		}
	}
	return err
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

// possible returns why this machine can't set the limits, or nil.
func (c caps) possible() error {
	groups, err := newCappedGroups(c)
	if err != nil {
		return fmt.Errorf("no control group can limit the broker: %w", err)
	}
	return groups.remove()
}

// groups returns control groups that last until the test ends. Their processes then go on without the limits.
func (c caps) groups(t *testing.T) cappedGroups {
	groups, err := newCappedGroups(c)
	check(t, err)
	t.Cleanup(func() { await(t, "an empty control group", groups.remove) })
	return groups
}

func canCapDisk() error { return caps{writes: 1000}.possible() }

// capDisk caps the processes' writes a second until the test ends.
func capDisk(t *testing.T, writesMax int, pids []int) {
	caps{writes: int64(writesMax)}.groups(t).enter(t, pids...)
}
