package peers

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// profileCPU plays one more round, which does not count, and profiles all Millrace nodes in it.
func (run *run) profileCPU(t *testing.T, result *result) {
	r := run.newRound(t, result.subject)
	result.profile = r.profiled(func() { r.play(result.load) })
}

// profiled calls play, and returns the top entries of the nodes' profiles during its measurement.
func (r *round) profiled(play func()) string {
	t := r.t
	defer func() { r.startProfiler = nil }()
	for _, n := range r.nodes {
		_, err := n.Get("/debug/pprof/") // the first login is slow, and would delay the profile
		check(t, err)
	}
	files := make([]string, len(r.nodes))
	var fetches sync.WaitGroup
	defer fetches.Wait()
	r.startProfiler = func() {
		route := fmt.Sprintf("profile?seconds=%.0f", max(1, r.span.Seconds()))
		for i, n := range r.nodes {
			fetches.Go(func() { files[i] = saveProfile(t, n, route) })
		}
		time.Sleep(50 * time.Millisecond) // a node does not tell when its profiler has started
	}
	play()
	fetches.Wait()
	return topEntries(t, files...)
}

// saveProfile fetches a profile from a node, and returns the name of its file.
func saveProfile(t *testing.T, n *harness.Node, route string) string {
	row := strings.ReplaceAll(strings.Split(t.Name(), "/")[1], "#", "-")
	file := row + "." + n.Name + ".pprof"
	profile, err := n.Get("/debug/pprof/" + route)
	if err == nil {
		err = os.WriteFile(filepath.Join(*outDir, file), profile, 0o644)
	}
	if err != nil {
		t.Errorf("save %s: %v", file, err)
	}
	return file
}

// topEntries lists the most expensive functions in the sum of the profiles. It hides the generic
// layers of a system call, so that the time appears under the call's name.
func topEntries(t *testing.T, files ...string) string {
	cmd := exec.Command("go", append([]string{"tool", "pprof", "-top", "-nodecount=10", "-symbolize=none", `-hide=\.(Raw)?Syscall6?$`}, files...)...)
	cmd.Dir = *outDir
	out, err := cmd.CombinedOutput()
	if err != nil {
		t.Errorf("go tool pprof: %v\n%s", err, out)
	}
	text := strings.Join(files, " ") + "\n"
	for line := range strings.Lines(string(out)) {
		if strings.Contains(line, "%") {
			text += strings.ReplaceAll(line, "github.com/millrace/millrace/", "")
		}
	}
	return text
}

// rate makes a profiled round 1 % slower. The kernel samples on its timer ticks, and work that comes
// exactly once a millisecond can miss every one of them.
func (r *round) rate(perSecond int) int {
	if r.startProfiler == nil {
		return perSecond
	}
	return perSecond * 99 / 100
}
