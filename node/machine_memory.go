package node

import (
	"bufio"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// memoryLimit is a memory limit and its source.
type memoryLimit struct {
	Bytes int64 // 0: no bound is known
	From  string
}

// share returns the part of a limit that the Go runtime gets.
func (l memoryLimit) share() int64 { return l.Bytes / 100 * memoryPercent }

// machineMemory returns the tightest bound of this process's memory: the machine's own, that
// of a control group (version 1 or 2), or the process's limit of data.
func machineMemory(root fs.FS) memoryLimit {
	found := memoryLimit{}
	for _, l := range append(cgroupLimits(root), memoryLimit{physicalMemory(root), "the machine"}, memoryLimit{dataLimit(), "the process (ulimit -d)"}) {
		if l.Bytes > 0 && (found.Bytes == 0 || l.Bytes < found.Bytes) {
			found = l
		}
	}
	return found
}

// physicalMemory returns the machine's memory, or 0 if that is unknown.
func physicalMemory(root fs.FS) int64 {
	text, err := fs.ReadFile(root, "proc/meminfo")
	if err != nil {
		return 0
	}
	for line := range strings.Lines(string(text)) {
		var kib int64
		if _, err := fmt.Sscanf(line, "MemTotal: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	return 0
}

// cgroupLimits returns the limits of the process's control groups and their ancestors.
// The library automemlimit can't replace it, because that reads memory.max but not memory.high.
func cgroupLimits(root fs.FS) []memoryLimit {
	file, err := root.Open("proc/self/cgroup")
	if err != nil {
		return nil
	}
	defer file.Close()
	var limits []memoryLimit
	for lines := bufio.NewScanner(file); lines.Scan(); {
		// hierarchy:controllers:path; version 2 is hierarchy 0 and has no controllers.
		parts := strings.SplitN(lines.Text(), ":", 3)
		if len(parts) < 3 {
			continue
		}
		switch controllers := strings.Split(parts[1], ","); {
		case parts[0] == "0" && parts[1] == "":
			// Above memory.high the kernel kills nothing, but slows the process to a crawl.
			for _, file := range []string{"memory.max", "memory.high"} {
				limits = append(limits, upwards(root, "sys/fs/cgroup", parts[2], file)...)
			}
		case slices.Contains(controllers, "memory"):
			limits = append(limits, upwards(root, "sys/fs/cgroup/memory", parts[2], "memory.limit_in_bytes")...)
		}
	}
	return limits
}

// upwards reads the limits of a group and its ancestors. It skips missing paths: a container
// often sees the host's path, while its own group is mounted at the root.
func upwards(root fs.FS, mount, group, file string) (limits []memoryLimit) {
	for at := path.Join("/", group); ; at = path.Dir(at) {
		if text, err := fs.ReadFile(root, path.Join(mount, at, file)); err == nil {
			// "max", and numbers beyond every machine, are no limit.
			if bytes, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && bytes < unlimited {
				limits = append(limits, memoryLimit{bytes, "the control group"})
			}
		}
		if at == "/" {
			return limits
		}
	}
}

// unlimited is below the number that cgroup version 1 uses for "no limit".
const unlimited = 1 << 60
