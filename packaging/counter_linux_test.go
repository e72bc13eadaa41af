package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// A counter is an application in the pod "app". It publishes 1, 2, 3 and so on to 18 partitions, and consumes them.
type counter struct {
	cluster   *shell // in the nodes' namespace
	shell     *shell // in the application's namespace
	publisher *exec.Cmd
	stop      context.CancelFunc
	sent      atomic.Int64
}

// startCounter takes the consumer as arguments of `kubectl run`, and the publisher as a command in its pod.
func startCounter(cluster, s *shell, consumer, publisher string) *counter {
	cluster.run(onNode + "super create numbers --partitions 18 --timeout 1m")
	s.run("kubectl run app --restart Never " + consumer + "; kubectl wait pod app --for condition=Ready --timeout 5m")
	ctx, stop := context.WithCancel(s.t.Context())
	c := &counter{cluster: cluster, shell: s, stop: stop}
	c.publisher = s.command(s.t.Context(), "exec kubectl exec -i app -- "+publisher+" >publisher.log 2>&1")
	input, err := c.publisher.StdinPipe()
	check(s.t, err)
	check(s.t, c.publisher.Start())
	go c.count(ctx, input)
	c.flows()
	return c
}

func (c *counter) count(ctx context.Context, to io.WriteCloser) {
	defer to.Close()
	for tick := time.Tick(20 * time.Millisecond); ctx.Err() == nil; <-tick {
		fmt.Fprintf(to, "%d:%[1]d\n", c.sent.Add(1))
	}
}

// flows waits until the consumer has every number so far, and enough new ones to cover all partitions.
func (c *counter) flows() {
	c.shell.t.Helper()
	c.awaitConsumer(c.sent.Load() + 250)
}

func (c *counter) awaitConsumer(last int64) {
	c.shell.t.Helper()
	c.shell.await(fmt.Sprintf(`kubectl logs app | awk '/^[0-9]+$/ && $0 <= %d && !seen[$0]++ {n++} END {print n; exit n != %[1]d}'`, last))
}

// finish waits for all confirms, and checks what the consumer got and what the cluster stores.
func (c *counter) finish() {
	c.stop()
	check(c.shell.t, c.publisher.Wait())
	c.awaitConsumer(c.sent.Load())
	c.eachOnce(c.shell, "kubectl logs app")
	c.shell.run("kubectl delete pod app")
	c.checkStored()
	c.shell.t.Logf("FIGURE %s: %d messages confirmed, each stored and consumed once", c.shell.t.Name(), c.sent.Load())
}

func (c *counter) checkStored() { c.eachOnce(c.cluster, onNode+"consume numbers") }

func (c *counter) eachOnce(s *shell, script string) {
	times := map[string]int{}
	for line := range strings.SplitSeq(s.run(script), "\n") {
		times[line]++
	}
	for i := range int(c.sent.Load()) {
		if n := times[strconv.Itoa(i+1)]; n != 1 {
			c.shell.t.Fatalf("%s shows message %d %d times", script, i+1, n)
		}
	}
}
