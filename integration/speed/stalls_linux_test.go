package speed

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/integration/harness"
)

// Added syncs and waits cost little CPU time, and a large burst hides them behind its other work.
// They slow down a publisher that awaits each small frame. These two figures measure that publisher.
// Both are at most about 1 on any machine, so they need neither the reference nor a baseline.
const (
	syncsSuffix = ", syncs per confirm"
	waitsSuffix = ", elapsed per CPU time"

	framesPerRound = 100
)

// measureWaits divides the time of a quick frame by the CPU time that all processes spend on a
// frame. With one core and files in memory, some process always has work unless a node waits for a timer.
func (s scenario) measureWaits(t *testing.T) ratios {
	keepFilesInMemory(t)
	stream, rounds := startMillrace(t, s.nodes).newStream("measured"), ratios{}
	for range roundsPerAttempt {
		before := stream.cpuSeconds(os.Getpid())
		times := stream.send(s.burst, framesPerRound)
		cpu := (stream.cpuSeconds(os.Getpid()) - before) / framesPerRound
		rounds.add(s.name+waitsSuffix, Quantile(times, 0.25)/cpu)
	}
	return rounds
}

// countSyncs returns the syncs per frame of the node that makes the most.
func (s scenario) countSyncs(t *testing.T) ratios {
	nodes := startNodes(t, s.nodes)
	var counters []func() int
	for _, n := range nodes {
		counters = append(counters, traceSyncs(t, n))
	}
	stream := brokerOf(t, nodes).newStream("measured")
	stream.publish(s.burst, 1) // the syncs of the create end here
	for _, newSyncs := range counters {
		newSyncs()
	}
	stream.publish(s.burst, framesPerRound)
	most := 0
	for _, newSyncs := range counters {
		most = max(most, newSyncs())
	}
	return ratios{s.name + syncsSuffix: {float64(most) / framesPerRound}}
}

// tracedProgram runs a node under strace. With -D, the node keeps the process ID of the script.
const tracedProgram = `#!/bin/sh
exec strace -D -f -qq -e signal=none -e trace=fsync,fdatasync -o "$0.calls" %q "$@"
`

// traceSyncs restarts a node under strace, because attaching to a running process needs privileges.
// The node's own counters would miss a sync that bypasses them. newSyncs counts since its last call.
func traceSyncs(t *testing.T, n *harness.Node) (newSyncs func() int) {
	if _, err := exec.LookPath("strace"); err != nil {
		t.Fatalf("the guard needs strace to count syncs: %v", err)
	}
	program, err := harness.Binary()
	check(t, err)
	script := filepath.Join(t.TempDir(), "traced")
	check(t, os.WriteFile(script, fmt.Appendf(nil, tracedProgram, program), 0o700))
	n.Stop()
	n.Use(script)
	n.Restart()
	total := 0
	return func() int {
		calls, err := os.ReadFile(script + ".calls")
		check(t, err)
		before := total
		total = bytes.Count(calls, []byte("sync("))
		return total - before
	}
}
