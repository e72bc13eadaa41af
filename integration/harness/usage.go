package harness

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// clockTicks is USER_HZ, the fixed unit of CPU times in /proc.
const clockTicks = 100

// CPU returns the node's CPU time since its start, in steps of 10 ms.
func (n *Node) CPU() time.Duration {
	n.t.Helper()
	text := n.proc("stat")
	// The command's name, in parentheses, may hold anything; state is next.
	fields := strings.Fields(text[strings.LastIndexByte(text, ')')+1:])
	ticks := 0
	for _, field := range fields[11:13] { // utime and stime
		count, err := strconv.Atoi(field)
		if err != nil {
			n.t.Fatalf("/proc stat of node %s: %v", n.Name, err)
		}
		ticks += count
	}
	return time.Duration(ticks) * time.Second / clockTicks
}

// Resident returns the node's resident memory in bytes.
func (n *Node) Resident() int64 {
	n.t.Helper()
	for line := range strings.Lines(n.proc("status")) {
		var kib int64
		if _, err := fmt.Sscanf(line, "VmRSS: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	n.t.Fatalf("/proc status of node %s has no VmRSS", n.Name)
	return 0
}

// Descriptors is how many files and sockets the node's process has open.
func (n *Node) Descriptors() int {
	n.t.Helper()
	list, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", n.PID()))
	if err != nil {
		n.t.Fatal(err)
	}
	return len(list)
}

var heapInUse = regexp.MustCompile(`(?m)^# HeapAlloc = (\d+)$`)

// Heap triggers a garbage collection in the node and returns its live heap in bytes.
func (n *Node) Heap() int64 {
	n.t.Helper()
	text, err := n.Get("/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		n.t.Fatal(err)
	}
	found := heapInUse.FindSubmatch(text)
	if found == nil {
		n.t.Fatalf("the heap profile of node %s has no HeapAlloc", n.Name)
	}
	bytes, err := strconv.ParseInt(string(found[1]), 10, 64)
	if err != nil {
		n.t.Fatal(err)
	}
	return bytes
}

func (n *Node) proc(file string) string {
	n.t.Helper()
	text, err := os.ReadFile(fmt.Sprintf("/proc/%d/%s", n.PID(), file))
	if err != nil {
		n.t.Fatal(err)
	}
	return string(text)
}

// ListeningPorts returns the numbers of the TCP ports on which the process listens, sorted as text.
func (n *Node) ListeningPorts() (ports []string) {
	n.t.Helper()
	own := map[string]bool{}
	descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", n.PID()))
	for _, descriptor := range descriptors {
		target, _ := os.Readlink(descriptor) // it may just have been closed
		own[target] = true
	}
	const local, state, inode = 1, 3, 9 // columns
	const listening = "0A"
	six, _ := os.ReadFile(fmt.Sprintf("/proc/%d/net/tcp6", n.PID())) // missing without IPv6
	for line := range strings.Lines(n.proc("net/tcp") + string(six)) {
		if f := strings.Fields(line); f[state] == listening && own["socket:["+f[inode]+"]"] {
			_, hex, _ := strings.Cut(f[local], ":")
			port, _ := strconv.ParseUint(hex, 16, 16)
			ports = append(ports, fmt.Sprint(port))
		}
	}
	slices.Sort(ports)
	return slices.Compact(ports)
}
