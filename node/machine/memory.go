package machine

import (
	"bufio"
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// Limit is a bound of memory with what sets it.
type Limit struct {
	Bytes int64 // 0: no bound is known
	From  string
}

// Memory returns the tightest bound of this process's memory: the machine's own, that
// of a control group (version 1 or 2), or the process's limit of data.
func Memory(root fs.FS) Limit {
	found := Limit{}
	for _, l := range append(groupLimits(root), Limit{physical(root), "the machine"}, Limit{dataLimit(), "the process (ulimit -d)"}) {
		if l.Bytes > 0 && (found.Bytes == 0 || l.Bytes < found.Bytes) {
			found = l
		}
	}
	return found
}

// physical is the machine's memory, 0 where it does not say.
func physical(root fs.FS) int64 {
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

// groupLimits are the limits of the control groups that the process is in, those
// around them included.
func groupLimits(root fs.FS) []Limit {
	file, err := root.Open("proc/self/cgroup")
	if err != nil {
		return nil
	}
	defer file.Close()
	var limits []Limit
	for lines := bufio.NewScanner(file); lines.Scan(); {
		// hierarchy:controllers:path; version 2 is hierarchy 0 and has no controllers.
		parts := strings.SplitN(lines.Text(), ":", 3)
		if len(parts) < 3 {
			continue
		}
		switch controllers := strings.Split(parts[1], ","); {
		case parts[0] == "0" && parts[1] == "":
			limits = append(limits, upwards(root, "sys/fs/cgroup", parts[2], "memory.max")...)
		case slices.Contains(controllers, "memory"):
			limits = append(limits, upwards(root, "sys/fs/cgroup/memory", parts[2], "memory.limit_in_bytes")...)
		}
	}
	return limits
}

// upwards reads a group's limit and those of all groups around it. In a container the
// group's path is often the host's, while the container's own group is mounted at the
// top: paths that do not exist are stepped over.
func upwards(root fs.FS, mount, group, file string) (limits []Limit) {
	for at := path.Join("/", group); ; at = path.Dir(at) {
		if text, err := fs.ReadFile(root, path.Join(mount, at, file)); err == nil {
			// "max", and numbers beyond every machine, are no limit.
			if bytes, err := strconv.ParseInt(strings.TrimSpace(string(text)), 10, 64); err == nil && bytes < unlimited {
				limits = append(limits, Limit{bytes, "the control group"})
			}
		}
		if at == "/" {
			return limits
		}
	}
}

// unlimited is below the number by which version 1 says that there is no limit.
const unlimited = 1 << 60
