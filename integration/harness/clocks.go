package harness

import (
	"encoding/binary"
	"encoding/json"
	"errors"
	"os"
	"path/filepath"
	"slices"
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
		node.program = clockBinary(t)
		node.args = append(node.args, clockFileEnv+"="+node.clockFile())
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
//
// A `go build` with the patch would compile nearly every package again, because nearly all import
// time. So this compiles only time and main, and links them with the other packages of the ordinary
// build. The linker refuses that if the patch changes anything that those packages see.
func BuildWithClock(root, to string) error {
	dir, err := os.MkdirTemp("", "millrace-clock-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlayTime, err := patchTime(root, dir)
	if err != nil {
		return err
	}
	overlayMain, err := overlay(dir, filepath.Join(root, "cmd", "millrace", "shifted.go"), shiftedMain)
	if err != nil {
		return err
	}
	const archive = "{{if .Export}}packagefile {{.ImportPath}}={{.Export}}{{end}}"
	flags, err := goOutput(root, "env", "GOFLAGS")
	if err != nil {
		return err
	}
	// Other packages also see the file's name. Go keeps it for an overlay only with -trimpath.
	keepName := "-gcflags=time="
	if !slices.Contains(strings.Fields(flags), "-trimpath") {
		keepName += "'-trimpath=" + filepath.Join(dir, "time.go") + "=>$GOROOT/src/time/time.go'"
	}
	patched, err := goOutput(root, "list", "-overlay", overlayTime, keepName, "-export", "-f", archive, "time")
	if err != nil {
		return err
	}
	ordinary, err := goOutput(root, "list", "-overlay", overlayMain, "-buildvcs=false", "-deps", "-export", "-f", archive, "./cmd/millrace")
	if err != nil {
		return err
	}
	archives := filepath.Join(dir, "importcfg")
	if err := os.WriteFile(archives, []byte(ordinary+"\n"+patched), 0o600); err != nil { // the later line wins
		return err
	}
	_, main, _ := strings.Cut(ordinary[strings.LastIndexByte(ordinary, '\n'):], "=")
	// Another test may be starting the binary, so it must appear at once.
	if _, err := goOutput(root, "tool", "link", "-w", "-checklinkname=0", "-importcfg", archives, "-o", to+".new", main); err != nil {
		return err
	}
	return os.Rename(to+".new", to)
}

// patchTime returns an overlay in which package time asks package main for the time. The patch adds
// no line and no symbol, because other packages refer to both by number.
func patchTime(root, dir string) (string, error) {
	path, err := goOutput(root, "list", "-f", "{{.Dir}}/time.go", "time")
	if err != nil {
		return "", err
	}
	source, err := os.ReadFile(path)
	if err != nil {
		return "", err
	}
	const link = "//go:linkname runtimeNow"
	changed := strings.Replace(string(source), link+"\n", link+" main.shiftedNow\n", 1)
	if changed == string(source) {
		return "", errors.New("this version of Go reads the clock in another way; change patchTime")
	}
	return overlay(dir, path, changed)
}

// overlay writes an overlay to dir that gives a source file another text, and returns its path.
func overlay(dir, source, text string) (string, error) {
	file := filepath.Join(dir, filepath.Base(source))
	config, err := json.Marshal(map[string]any{"Replace": map[string]string{source: file}})
	return file + ".json", errors.Join(err, os.WriteFile(file, []byte(text), 0o600), os.WriteFile(file+".json", config, 0o600))
}

const shiftedMain = `package main

import (
	"os"
	"syscall"
	"unsafe"
)

// ahead is by how many nanoseconds this process's clock is ahead of the machine's.
var ahead *int64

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
	ahead = (*int64)(unsafe.Pointer(&shared[0]))
}

//go:linkname runtimeNow time.runtimeNow
func runtimeNow() (sec int64, nsec int32, mono int64)

//go:linkname shiftedNow
func shiftedNow() (int64, int32, int64) {
	sec, nsec, mono := runtimeNow()
	all := int64(nsec)
	if ahead != nil {
		all += *ahead
	}
	sec, all = sec+all/1e9, all%1e9
	if all < 0 {
		sec, all = sec-1, all+1e9
	}
	return sec, int32(all), mono
}
`
