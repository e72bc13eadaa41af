//go:build cases

package operations

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// feed is standard input that gets a line every few milliseconds, as from tail -f.
type feed struct {
	io.Reader
	lines atomic.Int64
	stop  chan struct{}
}

// feedTick is the time between two lines.
const feedTick = 2 * time.Millisecond

func newFeed() *feed {
	in, out := io.Pipe()
	f := &feed{Reader: in, stop: make(chan struct{})}
	go func() {
		defer out.Close()
		tick := time.NewTicker(feedTick)
		defer tick.Stop()
		for {
			select {
			case <-tick.C:
			case <-f.stop:
				return
			}
			if _, err := fmt.Fprintln(out, line(int(f.lines.Load()))); err != nil {
				return
			}
			f.lines.Add(1)
		}
	}()
	return f
}

func line(n int) string { return fmt.Sprint("line ", n) }

// failures are the faults of a stream's leader, in order. Each one leaves the cluster complete
// again.
var failures = []struct {
	name string
	do   func(t *testing.T, c *harness.Cluster, leader *harness.Node)
}{
	{"transfer", func(t *testing.T, c *harness.Cluster, leader *harness.Node) {
		// On a busy machine the leader may be elected again in the middle.
		for end := time.Now().Add(rig.UsableWithin); ; {
			move := harness.StartCommand(t, nil, "replica", "transfer", "orders", c.Others(leader)[0].Name, "--addr", leader.HTTP)
			if code := move.Wait(rig.UsableWithin); code == 0 {
				return
			} else if time.Now().After(end) {
				t.Fatalf("transfer: exit %d: %s", code, move.Err())
			}
		}
	}},
	{"drain", func(t *testing.T, c *harness.Cluster, leader *harness.Node) {
		harness.Run(t, "node", "drain", leader.Name, "--wait", "--addr", leader.HTTP)
		harness.Run(t, "node", "undrain", leader.Name, "--addr", leader.HTTP)
	}},
	{"stop", func(t *testing.T, c *harness.Cluster, leader *harness.Node) {
		leader.Stop()
		c.Leader("orders")
		c.Restart(leader)
	}},
	{"kill", func(t *testing.T, c *harness.Cluster, leader *harness.Node) {
		leader.Kill()
		c.Leader("orders")
		c.Restart(leader)
	}},
}

// TestLines_pastAHungNode stops the leader's process as a hung machine does: its
// connections live and say nothing. The commands go on while it hangs.
func TestLines_pastAHungNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	linesPastALostLeader(t, c, "a hung node", 10*time.Second, func(leader *harness.Node) (repair func()) {
		leader.Pause()
		t.Cleanup(leader.Continue)
		return func() {} // the commands must finish while it hangs
	})
}

// TestLines_pastACutOffLeader cuts the leader off from the other nodes, but not from
// its clients: their connections live, and nothing is confirmed over them any more.
func TestLines_pastACutOffLeader(t *testing.T) {
	t.Parallel()
	c, network := harness.StartPartitionable(t, 3)
	linesPastALostLeader(t, c, "a leader that is cut off", 20*time.Second, func(leader *harness.Node) (repair func()) {
		for _, other := range c.Others(leader) {
			network.CutBoth(leader, other)
		}
		return network.Heal
	})
}

// linesPastALostLeader checks that publish and consume leave a faulty leader without losing a line.
func linesPastALostLeader(t *testing.T, c *harness.Cluster, what string, goal time.Duration, fault func(*harness.Node) (repair func())) {
	harness.Run(t, "stream", "create", "orders", "--addr", c.Nodes[0].HTTP)
	leader := c.Leader("orders")
	in := newFeed()
	publishing := harness.StartCommand(t, in, "publish", "orders", "--name", "feed", "--stream", leader.Stream)
	reading := harness.StartCommand(t, nil, "consume", "orders", "-f", "--offset", "first", "--stream", leader.Stream)
	awaitLine(t, reading, 100)
	repair := fault(leader)
	begin := time.Now()
	awaitLine(t, reading, int(in.lines.Load())+100)
	t.Logf("FIGURE lines past %s: %.1f s; goal %.0f s", what, time.Since(begin).Seconds(), goal.Seconds())
	repair()
	close(in.stop)
	if code := publishing.Wait(rig.UsableWithin); code != 0 {
		t.Errorf("publish: exit %d: %s%s", code, publishing.Out(), publishing.Err())
	}
	total := int(in.lines.Load())
	awaitLine(t, reading, total)
	expectLines(t, "consume -f", reading.Out(), total)
}

// The only node is killed. The command gives up within its timeout, and says which lines are
// confirmed. With --resume the next run continues after them.
func TestLines_noNodeIsLeft(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	harness.Run(t, "stream", "create", "orders", "--addr", n.HTTP)
	in := newFeed()
	args := []string{"publish", "orders", "--name", "feed", "--resume", "--timeout", "2s", "--stream", n.Stream}
	publishing := harness.StartCommand(t, in, args...)
	reading := harness.StartCommand(t, nil, "consume", "orders", "-f", "--offset", "first", "--stream", n.Stream)
	awaitLine(t, reading, 100)
	n.Kill()
	if code := publishing.Wait(rig.UsableWithin); code != 6 || !strings.Contains(publishing.Err(), "lines 1 to ") {
		t.Errorf("publish: exit %d: %s", code, publishing.Err())
	}
	close(in.stop)
	n.Restart()
	var all strings.Builder
	const total = 3000
	for i := range total {
		fmt.Fprintln(&all, line(i))
	}
	again := harness.StartCommand(t, strings.NewReader(all.String()), args...)
	if code := again.Wait(rig.UsableWithin); code != 0 || !strings.Contains(again.Out(), "stored by an earlier run") {
		t.Errorf("publish again: exit %d: %s%s", code, again.Out(), again.Err())
	}
	expectLines(t, "the stream", harness.Run(t, "consume", "orders", "--stream", n.Stream), total)
}

// expectLines wants each line once and in order.
func expectLines(t *testing.T, what, text string, total int) {
	t.Helper()
	var want []string
	for i := range total {
		want = append(want, line(i))
	}
	if got := lines(text); !slices.Equal(got, want) {
		t.Errorf("M3: %s has %d lines, published were %d%s", what, len(got), total, difference(got, want))
	}
}

// Commands publish and consume line by line while the stream's leader moves and its node ends. They
// know the address of one node only. A named publisher stores each line once, and an unnamed one
// loses none.
func TestLines_throughFailures(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	harness.Run(t, "stream", "create", "orders", "--addr", c.Nodes[0].HTTP)
	named, plain := newFeed(), newFeed()
	first := c.Leader("orders").Stream
	harness.Run(t, "stream", "create", "plain", "--addr", c.Nodes[0].HTTP)
	publishing := harness.StartCommand(t, named, "publish", "orders", "--name", "feed", "--stream", first)
	beside := harness.StartCommand(t, plain, "publish", "plain", "--stream", c.Leader("plain").Stream)
	reading := harness.StartCommand(t, nil, "consume", "orders", "-f", "--offset", "first", "--name", "reader", "--stream", first)
	for _, f := range failures {
		awaitLine(t, reading, int(named.lines.Load()))
		begin := time.Now()
		f.do(t, c, c.Leader("orders"))
		if err := c.AwaitFollowed("orders"); err != nil {
			t.Fatalf("%s: %v", f.name, err)
		}
		awaitLine(t, reading, int(named.lines.Load()))
		t.Logf("FIGURE lines through a %s: %.1f s until all is read and the cluster whole", f.name, time.Since(begin).Seconds())
	}
	close(named.stop)
	close(plain.stop)
	if code := publishing.Wait(rig.UsableWithin); code != 0 {
		t.Errorf("publish --name: exit %d: %s%s", code, publishing.Out(), publishing.Err())
	}
	if code := beside.Wait(rig.UsableWithin); code != 0 {
		t.Errorf("publish: exit %d: %s%s", code, beside.Out(), beside.Err())
	}
	total := int(named.lines.Load())
	awaitLine(t, reading, total)
	reading.Signal(syscall.SIGINT)
	if code := reading.Wait(rig.UsableWithin); code != 0 {
		t.Errorf("consume -f: exit %d: %s", code, reading.Err())
	}
	expectLines(t, "consume -f", reading.Out(), total)
	at := "--stream=" + strings.Join(c.Addrs(), ",")
	expectLines(t, "the stream", harness.Run(t, "consume", "orders", at), total)
	if out := harness.Run(t, "consume", "orders", "--name", "reader", at); out != "" {
		t.Errorf("V13: the stored offset is behind the last message shown: %s", out)
	}
	times, twice := map[string]int{}, 0
	for _, l := range lines(harness.Run(t, "consume", "plain", at)) {
		times[l]++
		if times[l] == 2 {
			twice++
		}
	}
	if len(times) != int(plain.lines.Load()) {
		t.Errorf("V1: without a name %d lines are stored of %d", len(times), plain.lines.Load())
	}
	if told := strings.Contains(beside.Out(), "may be stored twice"); twice > 0 && !told {
		t.Errorf("V4: %d lines are stored twice, and the output does not say so: %s", twice, beside.Out())
	}
	t.Logf("FIGURE lines through failures: %d under a name, each once; %d without, %d of them twice", total, len(times), twice)
}

func lines(text string) []string {
	return slices.DeleteFunc(strings.Split(text, "\n"), func(l string) bool { return l == "" })
}

// awaitLine waits until a command has written so many lines.
func awaitLine(t *testing.T, c *harness.Command, n int) {
	t.Helper()
	rig.Retry(t, rig.UsableWithin, func() error {
		if got := strings.Count(c.Out(), "\n"); got < n {
			return fmt.Errorf("V10: %d lines of %d: %s", got, n, c.Err())
		}
		return nil
	})
}

// difference describes where two lists first differ.
func difference(got, want []string) string {
	for i := range min(len(got), len(want)) {
		if got[i] != want[i] {
			return fmt.Sprintf("; number %d is %q, not %q", i, got[i], want[i])
		}
	}
	return ""
}

// TestLines_benchKeepsItsStats ends the node, or interrupts the command, in the middle of
// a benchmark: what was measured before is shown.
func TestLines_benchKeepsItsStats(t *testing.T) {
	t.Parallel()
	n := harness.Start(t)
	for _, r := range []struct {
		name string
		end  func(*harness.Command)
		code int
	}{
		{"interrupted", func(c *harness.Command) { c.Signal(syscall.SIGINT) }, 130},
		{"the node is killed", func(*harness.Command) { n.Kill() }, 6},
	} {
		const series = "millrace_confirmed_messages_total"
		before, err := n.Metric("/metrics", series)
		if err != nil {
			t.Fatal(err)
		}
		bench := harness.StartCommand(t, nil, "bench", "produce", "load", "--time", "1m", "--rate", "1000", "--timeout", "2s", "--stream", n.Stream)
		rig.Eventually(t, "the benchmark gets confirms", func() bool {
			confirmed, err := n.Metric("/metrics", series)
			return err == nil && confirmed > before
		})
		r.end(bench)
		if code := bench.Wait(rig.UsableWithin); code != r.code || !strings.Contains(bench.Out(), "MSG/S") {
			t.Errorf("%s: exit %d: %s%s", r.name, code, bench.Out(), bench.Err())
		}
	}
}
