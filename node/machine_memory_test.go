package node

import (
	"testing"
	"testing/fstest"
)

func TestMemory(t *testing.T) {
	const machine = "MemTotal:       16000000 kB\nMemFree:         1000000 kB\n"
	for name, c := range map[string]struct {
		files map[string]string
		want  memoryLimit
	}{
		"no system to ask": {nil, memoryLimit{}},
		"the machine alone": {
			map[string]string{"proc/meminfo": machine}, memoryLimit{16_000_000 << 10, "the machine"}},
		"version 2": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/system.slice/millrace.service\n",
				"sys/fs/cgroup/system.slice/millrace.service/memory.max": "1073741824\n"},
			memoryLimit{1 << 30, "the control group"}},
		"version 2, the group around is tighter": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/system.slice/millrace.service\n",
				"sys/fs/cgroup/system.slice/millrace.service/memory.max": "max\n", "sys/fs/cgroup/system.slice/memory.max": "536870912\n"},
			memoryLimit{512 << 20, "the control group"}},
		"version 2, memory.high is tighter": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/millrace.service\n",
				"sys/fs/cgroup/millrace.service/memory.max": "1073741824\n", "sys/fs/cgroup/millrace.service/memory.high": "536870912\n"},
			memoryLimit{512 << 20, "the control group"}},
		"version 2 in a container": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": "268435456\n"},
			memoryLimit{256 << 20, "the control group"}},
		"version 1": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "9:cpu,cpuacct:/x\n4:memory:/docker/abc\n0::/\n",
				"sys/fs/cgroup/memory/docker/abc/memory.limit_in_bytes": "1073741824\n"},
			memoryLimit{1 << 30, "the control group"}},
		"version 1 in a container, where the path is the host's": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "4:memory:/docker/abc\n",
				"sys/fs/cgroup/memory/memory.limit_in_bytes": "1073741824\n"},
			memoryLimit{1 << 30, "the control group"}},
		"version 1 without a limit": {
			map[string]string{"proc/meminfo": machine, "proc/self/cgroup": "4:memory:/\n",
				"sys/fs/cgroup/memory/memory.limit_in_bytes": "9223372036854771712\n"},
			memoryLimit{16_000_000 << 10, "the machine"}},
		"files that make no sense": {
			map[string]string{"proc/meminfo": "MemTotal: lots\n", "proc/self/cgroup": "x\n4:memory\n0::../..\n", "sys/fs/cgroup/memory.max": "-"},
			memoryLimit{}},
	} {
		t.Run(name, func(t *testing.T) {
			root := fstest.MapFS{}
			for path, text := range c.files {
				root[path] = &fstest.MapFile{Data: []byte(text)}
			}
			if got := machineMemory(root); got != c.want {
				t.Errorf("got %+v, want %+v", got, c.want)
			}
		})
	}
}
