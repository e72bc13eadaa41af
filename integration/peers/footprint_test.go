package peers

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// heavy is the load after which a broker should give its memory back.
var heavy = traffic(30, 1024, 100, 5000)

// footprint measures the start and the resident memory. The brokers take their loads in turn, and
// then rest together.
func footprint(t *testing.T, run *run, into *result) {
	var finishes []func()
	var profiled *harness.Node
	for range *rounds {
		for _, s := range into.subjects() {
			r := run.newRound(t, s)
			if s == into.subject {
				profiled = r.nodes[0]
			}
			loadMemory(r)
			status := make(chan string, 1)
			time.AfterFunc(scaled(time.Minute), func() { status <- procStatus(r.pids[0]) })
			into.rounds[s] = append(into.rounds[s], r.figures)
			finishes = append(finishes, func() {
				r.figures[keptMemory] = megabytes(t, <-status, "VmRSS")
				t.Logf("%s: %v", s.name, r.figures)
			})
		}
	}
	t.Parallel() // lets the remaining rows run meanwhile
	for _, finish := range finishes {
		finish()
	}
	if *profileAll || into.missesGoal() {
		into.profile = topEntries(t, saveProfile(t, profiled, "allocs"))
	}
}

func loadMemory(r *round) {
	defer r.limitTime(5 * r.span)()
	r.figures[startTime] = 1000 * r.startup.Seconds()
	time.Sleep(r.span / 5)
	r.figures[idleMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmRSS")
	r.complete(r.driver.publish(r, lasting(small, r.span))())
	r.figures[peakMemory] = megabytes(r.t, procStatus(r.pids[0]), "VmHWM")
	r.complete(r.driver.publish(r, lasting(heavy, r.span/2))())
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
