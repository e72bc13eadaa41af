//go:build cases

package streams

import (
	"encoding/json"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// clockTest is a cluster whose clocks are set while streams are written.
type clockTest struct {
	rig.Operators
	off time.Duration // how far clocks are set
}

// eachWay runs a test once with clocks set forward, and once with clocks set back. founded says how
// far each clock is ahead when the cluster is founded.
func eachWay(t *testing.T, founded func(off time.Duration) []time.Duration, test func(*clockTest)) {
	if _, err := harness.ClockBinary(); err != nil {
		t.Fatal(err)
	}
	for name, off := range map[string]time.Duration{"forward": 2 * time.Hour, "back": -2 * time.Hour} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			cluster := harness.StartClusterWithClocks(t, 3, founded(off), rig.RetainOften...)
			test(&clockTest{rig.Operators{T: t, Cluster: cluster, Next: map[string]int{}}, off})
		})
	}
}

// stream makes a stream of small segments.
func (c *clockTest) stream(name, maxAge string) {
	c.T.Helper()
	c.Create(name, 0, map[string]string{"stream-max-segment-size-bytes": "65536", "max-age": maxAge})
}

// lead has a node lead a stream.
func (c *clockTest) lead(stream string, node *harness.Node) {
	c.T.Helper()
	if c.Cluster.Leader(stream) != node {
		node.Run(c.T, "replica", "transfer", stream, node.Name).Want(0)
	}
	rig.Eventually(c.T, node.Name+" leads "+stream, func() bool { return c.Cluster.Leader(stream) == node })
}

// retained runs retention on the leader, and returns the result. Around an election, the metadata can name a node
// that does not lead, so it asks again if the answer says so.
func (c *clockTest) retained(stream string) (r admin.Retention) {
	c.T.Helper()
	var answer harness.Answer
	rig.Retry(c.T, rig.UsableWithin, func() error {
		answer = c.Cluster.Leader(stream).Request("POST", "/api/v1/streams/%2F/"+stream+"/retention/run", nil)
		// A new leader is unavailable until its followers have connected.
		if regexp.MustCompile(`"code":"(elsewhere|not_led|unavailable)"`).MatchString(answer.Body) {
			return answer.Failure()
		}
		return nil
	})
	harness.Must(c.T, json.Unmarshal([]byte(answer.Want(c.T, http.StatusOK)), &r))
	return r
}

// wantRight publishes a message and checks its timestamp. It also checks that retention has removed
// no young message.
func (c *clockTest) wantRight(when, stream string) {
	c.T.Helper()
	c.Publish(stream, 1)
	r := c.retained(stream)
	if r.FirstOffset != 0 {
		c.T.Errorf("V21: %s: the first offset is %d: messages went before their time", when, r.FirstOffset)
	}
	newest := r.Units[len(r.Units)-1].LastTime
	if newest == nil || time.Since(*newest).Abs() > 5*time.Second {
		c.T.Errorf("%s: a message of now is said to be of %v", when, newest)
	}
}

// A node whose clock is two hours off removes no message early, and gives none a wrong timestamp.
// This holds when it founds the cluster, after a restart, and when its clock is set while it leads.
func TestClocks_oneIsWrong(t *testing.T) {
	t.Parallel()
	wrong := func(off time.Duration) []time.Duration { return []time.Duration{0, 0, off} }
	eachWay(t, wrong, func(c *clockTest) {
		n1, n3 := c.Cluster.Nodes[0], c.Cluster.Nodes[2]
		c.stream("s", "1h")
		c.lead("s", n1)
		c.Publish("s", 5*rig.UnitMessages)
		c.lead("s", n3)
		c.wantRight("founded with a wrong clock", "s")
		n3.Kill()
		n3.Restart()
		c.lead("s", n3)
		c.wantRight("started with a wrong clock", "s")
		c.lead("s", n1)
		n3.SetClock(0)
		n1.SetClock(c.off)
		rig.Eventually(c.T, "the status names the node whose clock is off", func() bool {
			var status admin.Cluster
			err := n1.Call("GET", "/api/v1/cluster", nil, &status)
			said := strings.Join(status.Problems, "\n")
			return err == nil && strings.Contains(said, "n1: the clock is off: 2h0m0s") && !strings.Contains(said, "n3")
		})
		ahead, err := n1.Metric("/metrics", "millrace_clock_ahead_seconds")
		if off := time.Duration(ahead * float64(time.Second)); err != nil || (off-c.off).Abs() > 5*time.Second {
			c.T.Errorf("the metric says that the clock is %v ahead (%v), want %v", off, err, c.off)
		}
		if check := n3.Run(c.T, "check", "cluster"); check.Code == 0 || !strings.Contains(check.Out+check.Err, "n1: the clock is off") {
			c.T.Errorf("check cluster: exit %d: %s%s", check.Code, check.Out, check.Err)
		}
		c.wantRight("set while it leads", "s")
	})
}

// If the clocks of all running nodes are set, messages still expire on time. If all nodes were
// down, the new time counts, and the log says so.
func TestClocks_allAreSet(t *testing.T) {
	t.Parallel()
	const age = 4 * time.Second
	right := func(time.Duration) []time.Duration { return nil }
	eachWay(t, right, func(c *clockTest) {
		c.stream("short", "4s")
		c.stream("long", "1h")
		c.Publish("long", 2*rig.UnitMessages)
		// each publishes a message, and sees it go in time.
		each := func(when string) {
			c.T.Helper()
			begun, offset := time.Now(), uint64(c.Next["short"])
			c.Publish("short", 1)
			published := time.Now()
			rig.Within(c.T, when+": the message has expired", 5*age, func() bool { return c.retained("short").FirstOffset > offset })
			if took := time.Since(begun); took < age {
				c.T.Errorf("V21: %s: a message went after %s, and may stay for %s", when, took, age)
			}
			c.T.Logf("FIGURE max-age 4s, %s: %.1f s; goal 6 s", when, time.Since(published).Seconds())
		}
		c.Publish("short", 1)
		for _, n := range c.Cluster.Nodes {
			n.SetClock(c.off)
		}
		each("all clocks were set")
		one := c.Cluster.Leader("short")
		one.Kill()
		one.Restart()
		c.lead("short", one)
		each("a node was restarted since")
		if first := c.retained("long").FirstOffset; first != 0 {
			c.T.Errorf("V21: messages of some seconds went by a max-age of an hour: the first offset is %d", first)
		}
		for _, n := range c.Cluster.Nodes {
			n.Kill()
			n.SetClock(2 * c.off.Abs())
		}
		c.Cluster.Restart(c.Cluster.Nodes...)
		rig.Eventually(c.T, "what is old by all clocks has gone", func() bool {
			return c.retained("long").FirstOffset == uint64(c.Next["long"])
		})
		if !slices.ContainsFunc(c.Cluster.Nodes, func(n *harness.Node) bool {
			return strings.Contains(n.LogSinceStart(), "no other node has kept the time")
		}) {
			c.T.Error("no log says that the clocks count as they are")
		}
	})
}

// A node with a wrong clock has written timestamps that are two hours ahead. Those messages expire
// after max-age, not at once and not two hours late.
func TestClocks_timestampsToCome(t *testing.T) {
	t.Parallel()
	const age = 3 * time.Second
	node := harness.StartWithClock(t, 2*time.Hour, rig.RetainOften...)
	r := &rig.NumberedNode{T: t, Node: node, Next: map[string]int{}}
	r.Connect()
	r.Create("s", "max-age", "3s")
	r.Publish("s", 1)
	begun := time.Now()
	r.Restart(func() { node.Stop(); node.SetClock(0) })
	rig.Eventually(t, "the message has gone", func() bool { first, _ := r.Stats("s"); return first == 1 })
	took := time.Since(begun)
	if took < age {
		t.Errorf("V21: it went after %s", took)
	}
	t.Logf("FIGURE max-age 3s, timestamps two hours ahead: %.1f s; goal 6 s", took.Seconds())
}

// Two of three nodes start after a power cut, and one clock is a day behind. The messages that they take
// outlast the correction of that clock and a restart of all nodes.
func TestClocks_twoDisagree(t *testing.T) {
	t.Parallel()
	if _, err := harness.ClockBinary(); err != nil {
		t.Fatal(err)
	}
	cluster := harness.StartClusterWithClocks(t, 3, nil, rig.RetainOften...)
	c := &clockTest{Operators: rig.Operators{T: t, Cluster: cluster, Next: map[string]int{}}}
	n1, n2, n3 := cluster.Nodes[0], cluster.Nodes[1], cluster.Nodes[2]
	killAll := func() {
		for _, n := range cluster.Nodes {
			n.Kill()
		}
	}
	killAll()
	n2.SetClock(-24 * time.Hour)
	cluster.Restart(n1, n2)
	problem := rig.AwaitProblem(t, n1, "clocks_disagree")
	c.stream("long", "1h")
	c.stream("short", "1s")
	c.Publish("long", 2*rig.UnitMessages)
	c.Publish("short", 1)
	rig.Eventually(t, "the short stream's message is too old", func() bool { return c.retained("short").Deletes.Messages == 1 })
	if r := c.retained("short"); r.FirstOffset != 0 || !r.ClockDoubted {
		t.Errorf("V21: while the clocks disagree: %+v", r)
	}
	n3.Restart()
	problem.Ends()
	n2.SetClock(0)
	killAll()
	cluster.Restart(cluster.Nodes...)
	rig.Eventually(t, "messages go once the clocks agree", func() bool { return c.retained("short").FirstOffset == 1 })
	rig.Eventually(t, "the leader knows the time", func() bool { return !c.retained("long").ClockDoubted })
	if r := c.retained("long"); r.FirstOffset != 0 || r.Deletes.Messages != 0 {
		t.Errorf("V21: messages of some seconds go by a max-age of an hour: %+v", r)
	}
}
