package speed

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/wire"
)

// Added syncs and waits cost little CPU time, and a large burst hides them behind its other work.
// They slow down a publisher that awaits each small frame. These two metrics measure that publisher.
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

const (
	manyStreams = 200
	sharedSyncs = "publish to 200 streams" + syncsSuffix
	createSyncs = "create streams, syncs per create"
)

var countLimits = map[string]float64{
	sharedSyncs: 0.1, // a sync for each stream would give 1
	createSyncs: 4.2, // raft and the replica need two each; the rest allows for background work
}

// slowSyncs is an option of strace that gives every machine the disk of a usual cloud volume. On a
// faster one, few streams would wait for the same sync.
const slowSyncs = "--inject=fsync,fdatasync:delay_exit=2000"

// countSharedSyncs sends a message to each of many streams at once.
func (s scenario) countSharedSyncs(t *testing.T) ratios {
	const bursts = 10
	n := harness.Start(t)
	conn := dial(t, n)
	for i := range manyStreams {
		check(t, conn.Create(t.Context(), strconv.Itoa(i), nil))
	}
	newSyncs := traceSyncs(t, n, slowSyncs)
	conn = dial(t, n)
	var publishers []*client.Publisher
	for i := range manyStreams {
		p, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{
			Stream: strconv.Itoa(i), FrameMessages: 1, Refused: func([]wire.PublishingError) { t.Error("the broker refused a message") },
		})
		check(t, err)
		publishers = append(publishers, p)
	}
	send := func() {
		for _, p := range publishers {
			_, err := p.Publish(make([]byte, 100))
			check(t, errors.Join(err, p.Flush()))
		}
		for _, p := range publishers {
			check(t, p.Drain(t.Context()))
		}
	}
	send() // the syncs of the start end here
	newSyncs()
	for range bursts {
		send()
	}
	return ratios{sharedSyncs: {float64(newSyncs()) / (bursts * manyStreams)}}
}

// countCreateSyncs creates streams one by one.
func (s scenario) countCreateSyncs(t *testing.T) ratios {
	n := harness.Start(t)
	newSyncs := traceSyncs(t, n)
	conn := dial(t, n)
	check(t, conn.Create(t.Context(), "first", nil)) // the syncs of the start end here
	newSyncs()
	for i := range manyStreams {
		check(t, conn.Create(t.Context(), strconv.Itoa(i), nil))
	}
	return ratios{createSyncs: {float64(newSyncs()) / manyStreams}}
}

func dial(t *testing.T, n *harness.Node) *client.Conn {
	conn, err := client.Dial(t.Context(), client.Config{Addr: n.Stream})
	check(t, err)
	t.Cleanup(conn.Abort)
	return conn
}

// tracedProgram runs a node under strace. With -D, the node keeps the process ID of the script.
const tracedProgram = `#!/bin/sh
exec strace --seccomp-bpf -D -f -qq -e signal=none -e trace=fsync,fdatasync %s -o "$0.calls" %q "$@"
`

// traceSyncs restarts a node under strace, because attaching to a running process needs privileges.
// The node's own counters would miss a sync that bypasses them. newSyncs counts since its last call.
func traceSyncs(t *testing.T, n *harness.Node, options ...string) (newSyncs func() int) {
	if _, err := exec.LookPath("strace"); err != nil {
		t.Fatalf("the guard needs strace to count syncs: %v", err)
	}
	program, err := harness.Binary()
	check(t, err)
	script := filepath.Join(t.TempDir(), "traced")
	check(t, os.WriteFile(script, fmt.Appendf(nil, tracedProgram, strings.Join(options, " "), program), 0o700))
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
