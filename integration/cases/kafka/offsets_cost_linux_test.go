//go:build cases

package kafka

import (
	"fmt"
	"regexp"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/speed"
)

// moreAllocationsMax is less than a walk of the 900 further groups would take. It is not 0, because the profile that has
// the count allocates too, and more for a larger heap.
const moreAllocationsMax = 600

// A lag monitor asks about each group. If that cost grew with the cluster, a scrape would cost its square.
func TestGroups_costTheSameAmongTenTimesAsMany(t *testing.T) {
	t.Parallel()
	small, large := startCrowded(t, 500, 100), startCrowded(t, 5000, 1000)
	for name, ask := range map[string]func(c *conn){
		"OffsetFetch for all topics": func(c *conn) {
			same(t, "the offsets", c.allPositions("stopped"), "orders/0=1 orders/1=2 orders/2=3 orders/3=4")
		},
		"describing a stopped group": func(c *conn) { same(t, "the state", c.described("stopped").State, "Empty") },
		"describing a running group": func(c *conn) { same(t, "the members", len(c.described("running").Members), 1) },
		"describing no group":        func(c *conn) { same(t, "the state", c.described("none").State, "Dead") },
	} {
		few, many := small.cost(ask), large.cost(ask)
		for range 4 { // the nodes' background work, which does grow, can only add to a round
			few = few.least(small.cost(ask))
			many = many.least(large.cost(ask))
		}
		t.Logf("FIGURE %s: %+v among 500 partitions and 100 groups, and %+v among ten times as many", name, few, many)
		if many.allocations > few.allocations+moreAllocationsMax || many.cpuMicros > 4*few.cpuMicros {
			t.Errorf("%s costs %+v in place of %+v", name, many, few)
		}
	}
}

type crowdedNode struct {
	*harness.Node
	*conn
}

// startCrowded starts a node whose other groups have offsets in the same partitions as the group "stopped". Every tenth
// of them has a member.
func startCrowded(t *testing.T, partitions, groups int) crowdedNode {
	const topicPartitions = 500
	n := harness.Start(t, harness.WithKafka)
	c := dial(t, n)
	c.create("orders", 4)
	for i := range partitions / topicPartitions {
		c.create(fmt.Sprint("other", i), topicPartitions)
	}
	join := func(group string) {
		m := c.member(group, "range", "orders")
		m.sessionMS = 1_800_000
		m.getID()
		m.wantJoin("orders/0 orders/1 orders/2 orders/3")
	}
	for i := range groups {
		c.commitEach(fmt.Sprint("group-", i), "orders", 1, 1, 1, 1)
		if i%10 == 0 {
			join(fmt.Sprint("group-", i))
		}
	}
	c.commitEach("stopped", "orders", 1, 2, 3, 4)
	join("running")
	c.await(0, &kmsg.OffsetFetchRequest{Version: 7, Group: "stopped"}) // all partitions have their leaders
	return crowdedNode{Node: n, conn: c}
}

// requestCost is the node's work for one request. Allocations hardly depend on the machine, and CPU time shows a walk that allocates nothing.
type requestCost struct{ allocations, cpuMicros float64 }

func (c requestCost) least(other requestCost) requestCost {
	return requestCost{allocations: min(c.allocations, other.allocations), cpuMicros: min(c.cpuMicros, other.cpuMicros)}
}

func (n crowdedNode) cost(ask func(*conn)) requestCost {
	const requests = 200
	allocations := n.allocations()
	cpu := n.cpuMicros()
	for range requests {
		ask(n.conn)
	}
	cpu = n.cpuMicros() - cpu
	return requestCost{allocations: (n.allocations() - allocations) / requests, cpuMicros: cpu / requests}
}

func (n crowdedNode) cpuMicros() float64 {
	used, err := speed.CPUTime(n.PID())
	harness.Must(n.conn.t, err)
	return float64(used.Microseconds())
}

var mallocs = regexp.MustCompile(`# Mallocs = (\d+)`)

func (n crowdedNode) allocations() float64 {
	profile, err := n.Get("/debug/pprof/heap?debug=1")
	harness.Must(n.conn.t, err)
	count, err := strconv.ParseFloat(string(mallocs.FindSubmatch(profile)[1]), 64)
	harness.Must(n.conn.t, err)
	return count
}
