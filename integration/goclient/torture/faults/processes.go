//go:build linux

package faults

import (
	"fmt"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/history"
)

// launch starts nodes without waiting, because they may need others to become ready.
func (in *Injector) launch(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Management = "http://localhost:0" // another socket may have taken the last port
		ready, err := n.Launch()
		in.must(err)
		in.running[n] = true
		in.starting[n] = ready
	}
}

func (in *Injector) awaitReady() {
	for n, ready := range in.starting {
		in.await("the start of "+n.Name, ready)
	}
	clear(in.starting)
}

// kill pauses all the nodes first, so that none of them sees another one die.
func (in *Injector) kill(nodes ...*harness.Node) {
	for _, n := range nodes {
		in.mustRun(n)
		n.Pause()
	}
	for _, n := range nodes {
		n.Kill()
		in.exited(n, true)
	}
}

// restart stops and starts a node as an operator would. It is a fault of its own in the history.
func (in *Injector) restart(n *harness.Node) {
	f := in.newFault("restart")
	defer f.end()
	f.hit(history.Down, []*harness.Node{n})
	in.exited(n, n.Stop() == 0)
	in.launch(n)
	in.awaitReady()
	in.settle()
}

// relaunch is the repair of a fault that has killed nodes.
func (f *fault) relaunch(tookEffect bool, nodes ...*harness.Node) repair {
	if len(f.running) == 0 { // nothing can happen while all are down
		f.until = time.Now()
	}
	return func() bool {
		f.launch(nodes...)
		return tookEffect
	}
}

func kill(whom target) cause {
	return func(f *fault) repair {
		nodes := f.hit(history.Down, whom(f))
		f.kill(nodes...)
		return f.relaunch(true, nodes...)
	}
}

// massRestart keeps killing random sets of nodes, also while they start and elect leaders.
func massRestart(f *fault) repair {
	f.hit(history.Down, everyone(f))
	for time.Now().Before(f.until) {
		nodes := f.choose(1 + f.random.IntN(f.plan.Nodes))
		f.kill(nodes...)
		f.launch(nodes...)
		f.sleep(f.between(0, 2*time.Second))
	}
	return done(true)
}

func pause(whom target) cause {
	return func(f *fault) repair {
		n := f.hit(history.Impaired, whom(f))[0]
		n.Pause()
		return func() bool {
			status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", n.PID()))
			n.Continue()
			return strings.Contains(string(status), "(stopped)")
		}
	}
}

// stepClock sets a leader's clock forward or back. The node's Date header shows the effect.
func stepClock(f *fault) repair {
	n := f.hit(history.Skewed, leader(f))[0]
	step := pick(f.random, []time.Duration{-12 * time.Hour, -2 * time.Minute, 2 * time.Minute, 12 * time.Hour})
	f.event.Detail = "by " + step.String()
	n.SetClock(step)
	var shown time.Time
	if response, err := (&http.Client{Timeout: holdMin}).Get(n.HTTP + "/healthz"); err == nil {
		shown, _ = http.ParseTime(response.Header.Get("Date"))
		response.Body.Close()
	}
	stepped := time.Until(shown).Round(time.Minute) == step
	return func() bool {
		n.SetClock(0)
		return stepped
	}
}

// rollingRestart restarts the nodes one by one with the build under test.
func rollingRestart(f *fault) repair {
	for _, n := range everyone(f) {
		n.Use(f.plan.Program)
		f.restart(n)
		f.sleep(calm / 2)
	}
	return done(true)
}

// blockLogs fills the standard error of every node. That must impair none of them.
func blockLogs(f *fault) repair {
	var blocked []func()
	for _, n := range f.hit(history.Harmless, everyone(f)) {
		unblock, err := n.BlockLog()
		f.must(err)
		blocked = append(blocked, unblock)
	}
	return func() bool {
		for _, unblock := range blocked {
			unblock()
		}
		return true
	}
}
