package harness

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"
)

// To set a node's clock, the harness builds the binary with a patched package time. time.Now then
// adds an offset from a memory-mapped file. The monotonic clock and the machine's clock are not
// affected.

// StartClusterWithClocks is StartCluster with nodes whose clocks can be set. ahead holds each
// node's initial offset; missing entries are 0.
func StartClusterWithClocks(t testing.TB, n int, ahead []time.Duration, args ...string) *Cluster {
	t.Helper()
	c := prepareCluster(t, onLoopback(t, n, nil), sharedSecret, args)
	for i, node := range c.Nodes {
		node.program, node.args = clockBinary(t), append(node.args, clockFileEnv+"="+node.clockFile())
		node.SetClock(append(ahead, make([]time.Duration, n)...)[i])
	}
	c.Restart(c.Nodes...)
	return c
}

// StartWithClock is Start with a node whose clock can be set.
func StartWithClock(t testing.TB, ahead time.Duration, args ...string) *Node {
	t.Helper()
	n := &Node{t: t, DataDir: filepath.Join(t.TempDir(), "data")}
	n.SetClock(ahead)
	return startNode(t, clockBinary(t), n.DataDir, append(args, clockFileEnv+"="+n.clockFile()))
}

// SetClock sets a node's offset from the machine's clock. The node may be running.
func (n *Node) SetClock(ahead time.Duration) {
	n.t.Helper()
	// The node has mapped the file, so write it in place.
	file, err := os.OpenFile(n.clockFile(), os.O_WRONLY|os.O_CREATE, 0o600)
	if err == nil {
		_, err = file.WriteAt(binary.NativeEndian.AppendUint64(nil, uint64(ahead)), 0)
		err = errors.Join(err, file.Close())
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *Node) clockFile() string { return n.DataDir + ".clock" }

// clockFileEnv names the file to the node.
const clockFileEnv = "MILLRACE_TEST_CLOCK"

func clockBinary(t testing.TB) string {
	t.Helper()
	path, err := ClockBinary()
	if err != nil {
		t.Fatal(err)
	}
	return path
}

// ClockBinary returns the path of a millrace binary whose clock can be set. If MILLRACE_BINARY lies
// outside this repository, it returns that path plus "-clock".
func ClockBinary() (string, error) { return buildClock() }

var buildClock = sync.OnceValues(func() (string, error) {
	root, err := moduleRoot()
	if err != nil {
		return "", err
	}
	if path := os.Getenv("MILLRACE_BINARY"); path != "" {
		path, err := filepath.Abs(path)
		if err != nil {
			return "", err
		}
		if inside, err := filepath.Rel(root, path); err != nil || strings.HasPrefix(inside, "..") {
			return path + "-clock", dependOn(path + "-clock")
		}
	}
	return buildSources("millrace-clock", BuildWithClock)
})

// BuildWithClock builds the sources at root, of this version or of another one.
func BuildWithClock(root, to string) error {
	goroot, err := goOutput(root, "env", "GOROOT")
	if err != nil {
		return err
	}
	times := filepath.Join(goroot, "src", "time")
	source, err := os.ReadFile(filepath.Join(times, "time.go"))
	if err != nil {
		return err
	}
	const reading = "func Now() Time {\n\tsec, nsec, mono := runtimeNow()\n"
	changed := strings.Replace(string(source), reading, reading+"\tsec, nsec = set(sec, nsec)\n", 1)
	if changed == string(source) {
		return errors.New("this version of Go reads the clock in another way; change BuildWithClock")
	}
	dir, err := os.MkdirTemp("", "millrace-clock-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	replace := map[string]string{}
	for at, text := range map[string]string{
		filepath.Join(times, "time.go"):                             changed,
		filepath.Join(times, "settable.go"):                         settableTime,
		filepath.Join(root, "cmd", "millrace", "settable_clock.go"): settableMain,
	} {
		file := filepath.Join(dir, filepath.Base(at))
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			return err
		}
		replace[at] = file
	}
	overlay, err := json.Marshal(map[string]any{"Replace": replace})
	if err != nil {
		return err
	}
	config := filepath.Join(dir, "overlay.json")
	if err := os.WriteFile(config, overlay, 0o600); err != nil {
		return err
	}
	_, err = goOutput(root, "build", "-overlay", config, "-o", to, "./cmd/millrace")
	return err
}

const settableTime = `package time

// Ahead is by how many nanoseconds this process's clock is ahead of the machine's.
var Ahead = new(int64)

func set(sec int64, nsec int32) (int64, int32) {
	all := int64(nsec) + *Ahead
	sec, all = sec+all/1e9, all%1e9
	if all < 0 {
		sec, all = sec-1, all+1e9
	}
	return sec, int32(all)
}
`

const settableMain = `package main

import (
	"os"
	"syscall"
	"time"
	"unsafe"
)

func init() {
	file, err := os.Open(os.Getenv("` + clockFileEnv + `"))
	if err != nil {
		return
	}
	defer file.Close()
	shared, err := syscall.Mmap(int(file.Fd()), 0, 8, syscall.PROT_READ, syscall.MAP_SHARED)
	if err != nil {
		panic(err)
	}
	time.Ahead = (*int64)(unsafe.Pointer(&shared[0]))
}
`
