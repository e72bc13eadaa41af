package peers

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/speed"
)

// footprint measures the start of an empty broker, and its resident memory.
func footprint(r *round) {
	r.measurements[startTime] = 1000 * r.startup.Seconds()
	time.Sleep(r.span / 5)
	r.measurements[idleMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmRSS")
	r.measure(r.driver.publish(r, lasting(small, r.span)))
	r.measurements[peakMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmHWM")
}

// restart measures the start of a node with ten times the usual number of streams, each with a
// message. Filling the node takes longer than all starts, so the last release fills it and has its
// rounds first. The node is then upgraded.
func restart(t *testing.T, run *run, into *result) {
	r := run.newRound(t, released1)
	node, streams := r.nodes[0], r.newRunner(10**streamCount, nil).Streams
	send, drain := r.senders(streams, func(int, []uint64) {})
	for i := range streams {
		check(t, send(i, make([]byte, single.Size)))
	}
	check(t, drain())
	startAgain := func(start func() error) measurements {
		if code := node.Stop(); code != 0 {
			t.Fatalf("the node stopped with exit code %d", code)
		}
		flushDisk(t)
		check(t, start())
		used, err := speed.CPUTime(node.PID())
		check(t, err)
		measured := measurements{startTime: 1000 * node.Ready.Seconds(), startCPU: 1000 * used.Seconds()}
		t.Log(measured)
		return measured
	}
	for range *rounds {
		into.rounds[released1] = append(into.rounds[released1], startAgain(node.TryRestart))
	}
	for range *rounds {
		into.rounds[millrace1] = append(into.rounds[millrace1], startAgain(node.TryUpgrade))
	}
}

// procStatus returns the status file of a process, which is empty if the process is gone.
func procStatus(pid int) string {
	text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	return string(text)
}

func megabytes(t *testing.T, status, field string) float64 {
	_, value, _ := strings.Cut(status, field+":")
	var kib float64
	if _, err := fmt.Sscan(value, &kib); err != nil {
		t.Fatalf("the broker's process has no %s: %v", field, err)
	}
	return kib * 1024 / 1e6
}
