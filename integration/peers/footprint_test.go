package peers

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"
)

// footprint measures the start of an empty broker, and its resident memory.
func footprint(r *round) {
	r.figures[startTime] = 1000 * r.startup.Seconds()
	time.Sleep(r.span / 5)
	r.figures[idleMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmRSS")
	r.measure(r.driver.publish(r, lasting(small, r.span)))
	r.figures[peakMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmHWM")
}

// restart measures the start of a node with ten times the usual number of streams, each with a
// message. The rounds of a subject share its data directory.
func restart(t *testing.T, run *run, into *result) {
	var stopped []*round
	for _, s := range into.subjects() {
		r := run.newRound(t, s)
		streams := r.newRunner(10**streamCount, nil).Streams
		send, drain := r.senders(streams, func(int, []uint64) {})
		for i := range streams {
			check(t, send(i, make([]byte, single.Size)))
		}
		check(t, drain())
		stopRegularly(r)
		stopped = append(stopped, r)
	}
	for range *rounds {
		for _, r := range stopped {
			flushDisk(t)
			node := r.nodes[0]
			node.Restart()
			measured := figures{startTime: 1000 * node.Ready.Seconds(), startCPU: 1000 * cpuTimes([]int{node.PID()})[node.PID()].Seconds()}
			t.Logf("%s: %v", r.subject.name, measured)
			into.rounds[r.subject] = append(into.rounds[r.subject], measured)
			stopRegularly(r)
		}
		slices.Reverse(stopped)
	}
}

func stopRegularly(r *round) {
	if code := r.nodes[0].Stop(); code != 0 {
		r.t.Fatalf("%s stopped with exit code %d", r.subject.name, code)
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
