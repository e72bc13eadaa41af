package peers

import (
	"encoding/json"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/integration/speed"
)

// A virtual machine or a container with a CPU limit sometimes stands still, which looks like
// latency of the broker. A thread with real-time priority tells the two apart: no broker can keep
// it from running, so it wakes late only if its CPU stood still. The threads live in a child
// process, where the benchmark's own goroutines and garbage collections can't delay them.
const (
	stallMin       = time.Millisecond     // shorter delays are ordinary jitter
	longStall      = 5 * time.Millisecond // one such stall can decide a p99.9
	watchedCPUsMax = 4                    // each one costs up to 2,000 wake-ups a second
)

type stall struct {
	CPU        int
	Begin, End int64 // Unix nanoseconds
}

// A freezeWatcher collects the stalls that the child process reports.
type freezeWatcher struct {
	mu     sync.Mutex // guards stalls
	stalls []stall
}

// canWatchFreezes reports whether this user may have real-time priority.
var canWatchFreezes = sync.OnceValue(func() bool { return exec.Command("chrt", "--fifo", "1", "true").Run() == nil })

// watchFreezes watches until the test ends. It returns nil if it can't.
func watchFreezes(t *testing.T, interval time.Duration) *freezeWatcher {
	if !canWatchFreezes() {
		return nil
	}
	cmd := exec.Command("chrt", "--fifo", "1", os.Args[0], "-role", "watch", "-time", interval.String())
	out, err := cmd.StdoutPipe()
	check(t, err)
	startProcess(t, cmd)
	w := &freezeWatcher{}
	go func() {
		var s stall
		for reports := json.NewDecoder(out); reports.Decode(&s) == nil; {
			w.mu.Lock()
			w.stalls = append(w.stalls, s)
			w.mu.Unlock()
		}
	}()
	return w
}

// stalledShare returns the share of a period for which the worst CPU stood still.
func (w *freezeWatcher) stalledShare(begin, end time.Time) float64 {
	if w == nil {
		return 0
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	byCPU, worst := map[int]int64{}, int64(0)
	for _, s := range w.stalls {
		byCPU[s.CPU] += max(0, min(s.End, end.UnixNano())-max(s.Begin, begin.UnixNano()))
		worst = max(worst, byCPU[s.CPU])
	}
	return float64(worst) / float64(end.Sub(begin))
}

// hasLongStall reports whether a long stall overlaps a period.
func (w *freezeWatcher) hasLongStall(begin, end time.Time) bool {
	if w == nil {
		return false
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	return slices.ContainsFunc(w.stalls, func(s stall) bool {
		return time.Duration(s.End-s.Begin) >= longStall && s.Begin < end.UnixNano() && s.End > begin.UnixNano()
	})
}

// reportStalls is the child process. It prints stalls until it fails or is killed.
func reportStalls(interval time.Duration) error {
	cpus, err := speed.AllowedCPUs()
	if err != nil {
		return err
	}
	runtime.GOMAXPROCS(watchedCPUsMax + 1) // the threads keep their processors while they sleep
	failure := make(chan error)
	for _, cpu := range cpus[:min(len(cpus), watchedCPUsMax)] {
		go func() { failure <- watchCPU(cpu, interval) }()
	}
	return <-failure
}

func watchCPU(cpu int, interval time.Duration) error {
	runtime.LockOSThread()
	var only unix.CPUSet
	only.Set(cpu)
	err := unix.SchedSetaffinity(0, &only)
	sleep := unix.NsecToTimespec(int64(interval))
	for err == nil {
		due := time.Now().Add(interval)
		// A raw call bypasses Go's scheduler. If a signal interrupts it, it only ends early.
		_, _, _ = unix.RawSyscall(unix.SYS_NANOSLEEP, uintptr(unsafe.Pointer(&sleep)), 0, 0)
		if now := time.Now(); now.Sub(due) > stallMin {
			err = json.NewEncoder(os.Stdout).Encode(stall{cpu, due.UnixNano(), now.UnixNano()})
		}
	}
	return err
}

func TestStalledShare_countsTheWorstCPUWithinThePeriod(t *testing.T) {
	w := &freezeWatcher{stalls: []stall{{0, 10, 50}, {0, 90, 110}, {1, 120, 140}, {0, 185, 300}}}
	if got := w.stalledShare(time.Unix(0, 100), time.Unix(0, 200)); got != 0.25 {
		t.Errorf("the share is %v, want 0.25", got)
	}
}

func TestHasLongStall_marksEveryPeriodThatItOverlaps(t *testing.T) {
	w := &freezeWatcher{stalls: []stall{{0, 10e6, 12e6}, {1, 1990e6, 2010e6}}}
	for second, want := range []bool{false, true, true, false} {
		begin := time.Unix(int64(second), 0)
		if got := w.hasLongStall(begin, begin.Add(time.Second)); got != want {
			t.Errorf("second %d: got %v, want %v", second, got, want)
		}
	}
}
