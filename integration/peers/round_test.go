package peers

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/cmd/millrace/cli/bench"
	"github.com/millrace/millrace/integration/speed"
)

// A round is one load on one broker. The broker and its streams last until the test t ends.
type round struct {
	*broker
	subject  *subject
	t        *testing.T
	ctx      context.Context
	span     time.Duration
	isWarmUp bool
	freezes  *freezeWatcher // may be nil
	// startProfiler is set in a profiled round. It is called when the load's preparations are over.
	startProfiler func()

	measurements measurements
	stalledShare float64 // of the measured time
	counts       bool    // it is no warm-up; only warm sets this
}

func (run *run) newRound(t *testing.T, s *subject) *round {
	flushDisk(t)
	return &round{broker: s.start(t, run, s), subject: s, t: t, ctx: t.Context(), span: *span, measurements: measurements{}}
}

// flushDisk finishes the writes and deletions of earlier rounds, so that they don't slow this one.
func flushDisk(t *testing.T) {
	dir, err := os.Open(os.TempDir())
	check(t, err)
	defer dir.Close()
	check(t, unix.Syncfs(int(dir.Fd())))
}

// limitTime kills a broker that takes far longer than expected, which also ends blocked writes.
// Call the returned function when the work is done.
func (r *round) limitTime(expected time.Duration) (done func()) {
	ctx, cancel := context.WithTimeout(r.t.Context(), expected+2*time.Minute)
	r.ctx = ctx
	spare := context.AfterFunc(ctx, func() {
		for _, pid := range r.pids {
			_ = unix.Kill(pid, unix.SIGKILL) // it may have ended already
		}
	})
	return func() {
		spare()
		cancel()
	}
}

// play warms the broker up with a short run of the load, and then measures the load.
func (r *round) play(l load) {
	expected := 5 * r.span
	if l.many {
		expected += 2*time.Minute + scaled(holdsSpan) // RabbitMQ creates streams slowly, and some rounds are long
	}
	defer r.limitTime(expected)()
	if !l.cold {
		warmUp := *r
		warmUp.span = r.span / warmUpShare
		warmUp.measurements = measurements{}
		warmUp.startProfiler = nil
		warmUp.isWarmUp = true
		l.round(&warmUp)
		flushDisk(r.t)
	}
	l.round(r)
}

// measure runs work and records its metrics, the CPU time of the broker and the machine's stalls.
func (r *round) measure(work work) {
	r.t.Helper()
	if r.startProfiler != nil {
		r.startProfiler()
	}
	clientBefore, segmentsBefore := ownCPUTime(r.t), sentSegments(r.t)
	before, begin := cpuTimes(r.pids), time.Now()
	result := r.complete(work())
	r.stalledShare = r.freezes.stalledShare(begin, time.Now())
	r.measurements[clientCPU] = 1e6 * (ownCPUTime(r.t) - clientBefore).Seconds() / float64(result.Messages)
	r.measurements[segments] = (sentSegments(r.t) - segmentsBefore) / float64(result.Messages)
	for pid, after := range cpuTimes(r.pids) {
		r.measurements[cpu] += 1e6 * (after - before[pid]).Seconds() / float64(result.Messages)
	}
	for f, value := range (measurements{
		rate: result.PerSecond, written: result.MBPerSec * float64(max(r.subject.nodes, 1)), confirmP50: result.Confirm.P50, confirmP99: result.Confirm.P99,
		p50: result.EndToEnd.P50, p99: result.EndToEnd.P99, p999: result.EndToEnd.P9,
	}) {
		if value > 0 {
			r.measurements[f] = value
		}
	}
}

// complete fails the round unless the broker handled every message correctly.
func (r *round) complete(result bench.Result, err error) bench.Result {
	r.t.Helper()
	check(r.t, err)
	if result.Messages == 0 || result.Refused > 0 || result.OutOfOrder > 0 {
		r.t.Fatalf("%d messages handled, %d refused, %d chunks out of order", result.Messages, result.Refused, result.OutOfOrder)
	}
	return result
}

func ownCPUTime(t *testing.T) time.Duration {
	used, err := speed.CPUTime(os.Getpid())
	check(t, err)
	return used
}

// sentSegments counts the TCP segments of the whole machine.
func sentSegments(t *testing.T) float64 {
	text, err := os.ReadFile("/proc/net/snmp")
	check(t, err)
	lines := strings.Split(string(text), "\nTcp:") // first the names, and then the values
	count, err := strconv.ParseFloat(strings.Fields(lines[2])[slices.Index(strings.Fields(lines[1]), "OutSegs")], 64)
	check(t, err)
	return count
}

// cpuTimes returns the CPU time of each process and of all its descendants. It leaves out processes
// that end meanwhile.
func cpuTimes(pids []int) map[int]time.Duration {
	times := map[int]time.Duration{}
	for _, pid := range pids {
		if used, err := speed.CPUTime(pid); err == nil {
			times[pid] = used
			maps.Copy(times, cpuTimes(children(pid)))
		}
	}
	return times
}

func children(pid int) (pids []int) {
	files, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", pid)) // the pattern is valid
	for _, file := range files {
		text, _ := os.ReadFile(file) // a thread that has ended has no children
		for field := range strings.FieldsSeq(string(text)) {
			if child, err := strconv.Atoi(field); err == nil {
				pids = append(pids, child)
			}
		}
	}
	return pids
}
