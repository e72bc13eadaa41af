package integration

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

// clockTest is a cluster whose clocks are set while streams are written.
type clockTest struct {
	operators
	off time.Duration // how far clocks are set
}

// eachWay runs a test with clocks that are set forward and with clocks that are set
// back. founded says how far each is ahead when the cluster is founded.
func eachWay(t *testing.T, founded func(off time.Duration) []time.Duration, test func(*clockTest)) {
	harness.Case(t)
	if _, err := harness.ClockBinary(); err != nil {
		t.Fatal(err)
	}
	for name, off := range map[string]time.Duration{"forward": 2 * time.Hour, "back": -2 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := harness.StartClusterWithClocks(t, 3, founded(off), retainOften...)
			test(&clockTest{operators{t, cluster, map[string]int{}}, off})
		})
	}
}

// stream makes a stream of small segments.
func (c *clockTest) stream(name, maxAge string) {
	c.t.Helper()
	c.create(name, 0, map[string]string{"stream-max-segment-size-bytes": "65536", "max-age": maxAge})
}

// lead has a node lead a stream.
func (c *clockTest) lead(stream string, node *harness.Node) {
	c.t.Helper()
	if c.cluster.Leader(stream) != node {
		c.must(node, "replica", "transfer", stream, node.Name)
	}
	eventually(c.t, node.Name+" leads "+stream, func() bool { return c.cluster.Leader(stream) == node })
}

// retained has the leader look at retention, and returns what that came to.
func (c *clockTest) retained(stream string) (r admin.Retention) {
	c.t.Helper()
	if err := c.cluster.Leader(stream).Call("POST", "/api/v1/streams/%2F/"+stream+"/retention/run", nil, &r); err != nil {
		c.t.Fatal(err)
	}
	return r
}

// wantRight publishes a message: it bears the time at which that was, and nothing
// that is minutes old has gone.
func (c *clockTest) wantRight(when, stream string) {
	c.t.Helper()
	c.publish(stream, 1)
	r := c.retained(stream)
	if r.FirstOffset != 0 {
		c.t.Errorf("%s: the first offset is %d: messages went before their time", when, r.FirstOffset)
	}
	newest := r.Units[len(r.Units)-1].LastTime
	if newest == nil || time.Since(*newest).Abs() > 5*time.Second {
		c.t.Errorf("%s: a message of now is said to be of %v", when, newest)
	}
}

// A node whose clock is two hours off takes no message before its time, and gives
// none a wrong timestamp: not when it founds the cluster, not after a restart, and
// not when its clock is set while it leads.
func TestSafety_oneWrongClock(t *testing.T) {
	wrong := func(off time.Duration) []time.Duration { return []time.Duration{0, 0, off} }
	eachWay(t, wrong, func(c *clockTest) {
		n1, n3 := c.cluster.Nodes[0], c.cluster.Nodes[2]
		c.stream("s", "1h")
		c.lead("s", n1)
		c.publish("s", 5*unitMessages)
		c.lead("s", n3)
		c.wantRight("founded with a wrong clock", "s")
		n3.Kill()
		n3.Restart()
		c.lead("s", n3)
		c.wantRight("started with a wrong clock", "s")
		c.lead("s", n1)
		n3.SetClock(0)
		n1.SetClock(c.off)
		eventually(c.t, "the status names the node whose clock is off", func() bool {
			var status admin.Cluster
			err := n1.Call("GET", "/api/v1/cluster", nil, &status)
			said := strings.Join(status.Problems, "\n")
			return err == nil && strings.Contains(said, "n1: the clock is off: 2h0m0s") && !strings.Contains(said, "n3")
		})
		ahead, err := n1.Metric("/metrics", "millrace_clock_ahead_seconds")
		if off := time.Duration(ahead * float64(time.Second)); err != nil || (off-c.off).Abs() > 5*time.Second {
			c.t.Errorf("the metric says that the clock is %v ahead (%v), want %v", off, err, c.off)
		}
		if check := c.run(n3, "check", "cluster"); check.code == 0 || !strings.Contains(check.out+check.err, "n1: the clock is off") {
			c.t.Errorf("check cluster: exit %d: %s%s", check.code, check.out, check.err)
		}
		c.wantRight("set while it leads", "s")
	})
}

// When the clocks of all nodes are set while these run, messages go when they
// should, neither earlier nor later. When all nodes were down, the clocks count as
// they are, and the log says so.
func TestSafety_allClocksAreSet(t *testing.T) {
	const age = 4 * time.Second
	right := func(time.Duration) []time.Duration { return nil }
	eachWay(t, right, func(c *clockTest) {
		c.stream("short", "4s")
		c.stream("long", "1h")
		c.publish("long", 2*unitMessages)
		// each publishes a message, and sees it go in time.
		each := func(when string) {
			c.t.Helper()
			begun, offset := time.Now(), uint64(c.next["short"])
			c.publish("short", 1)
			published := time.Now()
			for c.retained("short").FirstOffset <= offset {
				if time.Since(published) > 5*age {
					c.t.Fatalf("%s: a message stays for %s, and may for %s", when, time.Since(published), age)
				}
			}
			if took := time.Since(begun); took < age {
				c.t.Errorf("%s: a message went after %s, and may stay for %s", when, took, age)
			}
			c.t.Logf("FIGURE max-age 4s, %s: %.1f s; goal 6 s", when, time.Since(published).Seconds())
		}
		c.publish("short", 1)
		for _, n := range c.cluster.Nodes {
			n.SetClock(c.off)
		}
		each("all clocks were set")
		one := c.cluster.Leader("short")
		one.Kill()
		one.Restart()
		c.lead("short", one)
		each("a node was restarted since")
		if first := c.retained("long").FirstOffset; first != 0 {
			c.t.Errorf("messages of some seconds went by a max-age of an hour: the first offset is %d", first)
		}
		for _, n := range c.cluster.Nodes {
			n.Kill()
			n.SetClock(2 * c.off.Abs())
		}
		c.cluster.Restart(c.cluster.Nodes...)
		eventually(c.t, "what is old by all clocks has gone", func() bool {
			return c.retained("long").FirstOffset == uint64(c.next["long"])
		})
		if !slices.ContainsFunc(c.cluster.Nodes, func(n *harness.Node) bool {
			return strings.Contains(n.LogSinceStart(), "no other node has kept the time")
		}) {
			c.t.Error("no log says that the clocks count as they are")
		}
	})
}

// Messages that a node with a wrong clock has written two hours ahead go once they
// have been there for max-age: neither at once, nor two hours late.
func TestSafety_timestampsToCome(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	const age = 3 * time.Second
	node := harness.StartWithClock(t, 2*time.Hour, retainOften...)
	r := &retained{t: t, node: node, next: map[string]int{}}
	r.connect()
	r.create("s", "max-age", "3s")
	r.publish("s", 1)
	begun := time.Now()
	r.restart(func() { node.Stop(); node.SetClock(0) })
	eventually(t, "the message has gone", func() bool { first, _ := r.stats("s"); return first == 1 })
	took := time.Since(begun)
	if took < age {
		t.Errorf("it went after %s", took)
	}
	t.Logf("FIGURE max-age 3s, timestamps two hours ahead: %.1f s; goal 6 s", took.Seconds())
}
