package integration

import (
	"cmp"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

const (
	// transferGapGoal is the longest time that publishers may be without a confirm
	// when a leader moves; make long STEP=transfers holds a quiet machine to it.
	transferGapGoal = 200 * time.Millisecond
	// transferGapMax is the same for a machine that others use too.
	transferGapMax = time.Second
)

// TestCluster_transfers moves leaders from node to node under load, and tells
// where the time goes: as the coordinator sees it, and as publishers do.
func TestCluster_transfers(t *testing.T) {
	c := newClusterTest(t)
	// The publishers of the last stream stay with any node, which carries what
	// they send to the leader.
	carried := c.streams[len(c.streams)-1]
	for _, s := range c.streams {
		start := harness.StartTraffic
		if s == carried {
			start = harness.StartTrafficAnywhere
		}
		s.traffic = start(c.cluster.Addrs(), s.name, s.ledger, 1, clusterPublishers)
	}
	c.flows()
	transfers := number(t, "CLUSTER_TRANSFERS", 6)
	var outages, behind []harness.Outage
	var followed []time.Duration
	for i := range transfers {
		s := c.streams[i%len(c.streams)]
		from := c.cluster.Leader(s.name)
		to := c.cluster.Others(from)[i%2]
		s.traffic.Gap()
		c.moveBy(c.cluster.Nodes[i%3], s, to)
		c.flows()
		outage := s.traffic.Outage()
		outages = append(outages, outage)
		if s == carried {
			behind = append(behind, outage)
		}
		if now := c.cluster.Leader(s.name); now != to {
			t.Errorf("%s went from %s to %s, not to %s", s.name, from.Name, now.Name, to.Name)
		}
		begin := time.Now()
		if err := c.cluster.AwaitFollowed(s.name); err != nil {
			t.Fatal(err)
		}
		followed = append(followed, time.Since(begin))
	}
	gaps := spans(outages, harness.Outage.Length)
	t.Logf("FIGURE cluster transfers: %d leaders moved under load: gap %s, goal %d ms", transfers, spread(gaps), transferGapGoal.Milliseconds())
	t.Logf("FIGURE cluster transfers: of these, publishers by way of any node: gap %s", spread(spans(behind, harness.Outage.Length)))
	t.Logf("FIGURE cluster transfers: after that, all replicas follow: %s", spread(followed))
	most := transferGapMax
	if os.Getenv("CLUSTER_QUIET") != "" {
		most = transferGapGoal
	}
	if longest := slices.Max(gaps); longest > most {
		t.Errorf("the longest gap is %v", longest)
	}
	passages := c.passages()
	tellPassages(t, passages)
	tellOutages(t, outages, passages)
	c.finish()
}

const (
	// stoppedTargetGapMax is how long publishers may be without a confirm when the
	// node that shall lead has stopped: the second that a leader holds them at most,
	// and what a busy machine needs.
	stoppedTargetGapMax = 3 * time.Second
	// stoppedFor is longer than a leader's patience with a transfer.
	stoppedFor = 7 * time.Second
)

// TestCluster_transfersToStopped has leaders moved to a node that has stopped as a
// hung machine does. They lead on, and their publishers do not wait for it; once
// it goes on, it leads.
func TestCluster_transfersToStopped(t *testing.T) {
	times := number(t, "CLUSTER_STOPPED_TARGETS", 0)
	if times == 0 {
		t.Skip("each takes longer than the five seconds of a transfer's patience; make long STEP=transfers has them")
	}
	c := newClusterTest(t)
	c.start()
	var gaps []time.Duration
	for i := range times {
		s := c.streams[i%len(c.streams)]
		from := c.cluster.Leader(s.name)
		to := c.cluster.Others(from)[0]
		if to == c.cluster.MetaLeader() { // whose loss is another matter
			to = c.cluster.Others(from)[1]
		}
		s.traffic.Gap()
		to.Pause()
		paused := time.Now()
		moved := make(chan error, 1)
		go func() {
			status, body, err := from.Put("/api/v1/streams/%2F/"+s.name+"/leader", admin.LeaderRequest{Node: to.Name})
			if err == nil && status != 200 {
				err = fmt.Errorf("status %d: %s", status, body)
			}
			moved <- err
		}()
		time.Sleep(time.Until(paused.Add(stoppedFor)))
		if leader := c.cluster.Leader(s.name); leader != from {
			t.Errorf("%s is led from %s, not from %s", s.name, leader.Name, from.Name)
		}
		if err := s.traffic.AwaitConfirms(t.Context()); err != nil {
			t.Fatal(err)
		}
		gaps = append(gaps, s.traffic.Gap())
		to.Continue()
		if err := <-moved; err != nil {
			t.Errorf("move %s to %s, which goes on: %v", s.name, to.Name, err)
		}
		for _, s := range c.streams {
			c.level(s)
		}
	}
	t.Logf("FIGURE cluster transfers: %d to nodes stopped by SIGSTOP for %v: the leaders lead on; gap %s, goal %d ms",
		times, stoppedFor, spread(gaps), stoppedTargetGapMax.Milliseconds())
	if longest := slices.Max(gaps); longest > stoppedTargetGapMax {
		t.Errorf("the longest gap is %v", longest)
	}
	c.finish()
}

// passage is a transfer as its coordinator has logged it.
type passage struct {
	at     time.Time // of its end
	stages map[string]time.Duration
	text   string
}

var passageStages = []string{"handover", "grant", "reports", "assign", "install"}

// passages are those in the nodes' logs. A coordinator that is replaced in
// between leaves some out.
func (c *clusterTest) passages() (list []passage) {
	c.t.Helper()
	for _, n := range c.cluster.Nodes {
		for line := range strings.Lines(n.Log()) {
			stamp, _, _ := strings.Cut(line, " ")
			_, text, ok := strings.Cut(strings.TrimSpace(line), "a stream's leader has moved: ")
			if !ok {
				continue
			}
			at, err := time.Parse("2006-01-02T15:04:05.000Z0700", stamp)
			if err != nil {
				c.t.Fatalf("%v in %s", err, line)
			}
			p := passage{at, map[string]time.Duration{}, text}
			for word := range strings.FieldsSeq(text) {
				name, value, _ := strings.Cut(word, "=")
				if slices.Contains(passageStages, name) {
					if p.stages[name], err = time.ParseDuration(strings.Trim(value, `"`)); err != nil {
						c.t.Fatalf("%v in %s", err, line)
					}
				}
			}
			if len(p.stages) != len(passageStages) {
				c.t.Fatalf("not all stages are in %s", line)
			}
			list = append(list, p)
		}
	}
	if len(list) == 0 {
		c.t.Fatal("no transfer is in the coordinators' logs")
	}
	return list
}

// tellPassages prints what the stages took by the coordinators' logs.
func tellPassages(t *testing.T, list []passage) {
	t.Helper()
	for _, stage := range passageStages {
		var took []time.Duration
		for _, p := range list {
			took = append(took, p.stages[stage])
		}
		t.Logf("FIGURE cluster transfers: coordinator, %s: %s", stage, spread(took))
	}
}

// outageStages are what a publisher waits for that has to look for another
// leader.
var outageStages = []struct {
	name string
	of   func(harness.Outage) time.Duration
}{
	{"told of it", func(o harness.Outage) time.Duration { return o.Told.Sub(o.Last) }},
	{"at the new leader", func(o harness.Outage) time.Duration { return o.Reached.Sub(o.Told) }},
	{"declared there", func(o harness.Outage) time.Duration { return o.Declared.Sub(o.Reached) }},
	{"first confirm", func(o harness.Outage) time.Duration { return o.First.Sub(o.Declared) }},
}

// tellOutages prints what the publishers have gone through, and all of the
// longest.
func tellOutages(t *testing.T, outages []harness.Outage, passages []passage) {
	t.Helper()
	moved := slices.DeleteFunc(slices.Clone(outages), stayed)
	if len(moved) == 0 {
		t.Error("no publisher has looked for another leader")
		return
	}
	for _, s := range outageStages {
		t.Logf("FIGURE cluster transfers: publisher, %s: %s", s.name, spread(spans(moved, s.of)))
	}
	longest := slices.MaxFunc(outages, func(a, b harness.Outage) int { return cmp.Compare(a.Length(), b.Length()) })
	t.Logf("FIGURE cluster transfers: the longest gap, %d ms: %s", longest.Length().Milliseconds(), story(longest))
	for _, p := range passages {
		if p.at.After(longest.Last) && p.at.Before(longest.First.Add(time.Millisecond)) { // logs have no more digits
			t.Logf("the longest gap: the leader leads %d ms behind the last confirm: %s", p.at.Sub(longest.Last).Milliseconds(), p.text)
		}
	}
}

// stayed tells whether the publisher had its connection all the time.
func stayed(o harness.Outage) bool { return o.Told.IsZero() }

func story(o harness.Outage) string {
	if stayed(o) {
		return "with the same connection"
	}
	var parts []string
	for _, s := range outageStages {
		parts = append(parts, fmt.Sprintf("%s %d ms", s.name, s.of(o).Milliseconds()))
	}
	return strings.Join(parts, ", ")
}

func spans(outages []harness.Outage, of func(harness.Outage) time.Duration) []time.Duration {
	list := make([]time.Duration, len(outages))
	for i, o := range outages {
		list[i] = of(o)
	}
	return list
}

// spread says how times lie, in milliseconds.
func spread(times []time.Duration) string {
	sorted := slices.Sorted(slices.Values(times))
	at := func(share float64) float64 {
		d := sorted[int(share*float64(len(sorted)-1)+0.5)]
		return float64(d.Microseconds()) / 1000
	}
	return fmt.Sprintf("median %.1f ms, p99 %.1f ms, longest %.1f ms", at(0.5), at(0.99), at(1))
}
