package integration

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
)

const trimmedPath = "/api/v1/streams/%2F/orders"

// trimmable fills the stream "orders" at a node, and returns its five or more units.
func trimmable(t *testing.T, n *harness.Node) (*retained, []admin.Unit) {
	t.Helper()
	r := &retained{t: t, node: n, next: map[string]int{}}
	r.connect()
	r.create("orders")
	r.publish("orders", 10)
	r.must(n.Call("PUT", trimmedPath+"/tracking/billing", admin.SetOffset{Offset: new(uint64(3))}, nil))
	var report admin.Retention
	for len(report.Units) < 5 {
		r.units("orders", 1)
		r.must(n.Call("GET", trimmedPath+"/retention", nil, &report))
	}
	return r, report.Units
}

// wantCommand runs a command line against a node, and checks the exit code and a part of the output.
func wantCommand(t *testing.T, n *harness.Node, line string, exit int, part string) {
	t.Helper()
	if code, out := command(t, n, strings.Fields(line)...); code != exit || !strings.Contains(out, part) {
		t.Fatalf("millrace %s: want exit code %d and %q, got %d:\n%s", line, exit, part, code, out)
	}
}

// wantTrimmed reads all of "orders", and the offset that trimmable has stored.
func (r *retained) wantTrimmed(first uint64) {
	r.t.Helper()
	if got := r.read("orders", fromFirst); got != int(first) {
		r.t.Fatalf("%s: the stream starts at %d, want %d", r.node.Name, got, first)
	}
	eventually(r.t, "the stored offset is 3", func() bool {
		offset, err := r.conn.QueryOffset(r.context(), "billing", "orders")
		return err == nil && offset == 3
	})
}

func TestTrim(t *testing.T) {
	t.Parallel()
	r, units := trimmable(t, harness.Start(t))
	second, last := units[1].FirstOffset, units[len(units)-1].FirstOffset
	for _, c := range []struct {
		flags string
		exit  int
		says  string
		first uint64
	}{
		{"--yes", 2, "--before", 0},
		{"--yes --before -1", 2, "--before", 0},
		{"--yes --before @yesterday", 2, "--before", 0},
		{"--yes --before 1000000", 2, "beyond the end", 0},
		{fmt.Sprint("--before ", second), 2, "--yes", 0},
		{fmt.Sprint("--dry-run --before ", second), 0, fmt.Sprintf("would delete %d messages in 1 unit", second), 0},
		{fmt.Sprint("--yes --before ", second-1), 0, "nothing to delete", 0},
		{fmt.Sprint("--yes --before @", units[0].LastTime.UnixMilli()), 0, "nothing to delete", 0},
		{fmt.Sprint("--yes --before ", second), 0, fmt.Sprintf("deleted %d messages in 1 unit", second), second},
		{"--yes --before 0 -o json", 0, fmt.Sprint(`"first_offset": `, second), second},
		{fmt.Sprint("--yes --before ", units[3].FirstOffset-1), 0, "deleted", units[2].FirstOffset},
		{"--yes --before @2200-01-01T00:00:00Z", 0, "deleted", last},
	} {
		wantCommand(t, r.node, "stream trim orders "+c.flags, c.exit, c.says)
		r.wantTrimmed(c.first)
	}
	for _, body := range []map[string]int{{}, {"before_offset": -1}, {"before_offset": 1, "before_timestamp_ms": 1}} {
		if status, answer, err := r.node.Send("POST", trimmedPath+"/trim", body); status != http.StatusBadRequest {
			t.Errorf("%v: %d %s %v", body, status, answer, err)
		}
	}
	r.restart(r.node.Kill)
	r.units("orders", 3) // the time in the future must not reach these
	r.must(r.node.Call("POST", trimmedPath+"/retention/run", nil, nil))
	r.wantTrimmed(last)
	r.wantQuietLog()
}

// One replica misses the trim, and the other two are killed right after it. The old leader
// stays away until another node leads.
func TestTrim_reachesEveryReplica(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, retainOften...)
	r, units := trimmable(t, c.Nodes[0])
	r.must(c.AwaitLevel("orders"))
	leader, first := c.Leader("orders"), units[3].FirstOffset
	others := c.Others(leader)
	others[0].Kill()
	wantCommand(t, others[1], fmt.Sprint("stream trim orders --yes --before ", first+1), 0, "3 units")
	others[1].Kill()
	leader.Kill()
	c.Restart(others...)
	for _, n := range append(others, leader) {
		if n == leader {
			n.Restart()
		}
		eventually(t, n.Name+" has trimmed its replica", func() bool {
			var s admin.Stream
			return n.Call("GET", trimmedPath+"?node="+n.Name, nil, &s) == nil && s.FirstOffset == first
		})
		r.node = n
		r.connect()
		r.wantTrimmed(first)
	}
}

func TestSafety_trimWaitsForTheUpgrade(t *testing.T) {
	harness.Case(t)
	t.Parallel()
	c := harness.Release01.StartCluster(t, 3)
	r, units := trimmable(t, c.Nodes[2])
	trim := fmt.Sprint("stream trim orders --yes --before ", units[2].FirstOffset)
	for i, n := range c.Nodes {
		if i > 0 {
			if code, out := command(t, c.Nodes[0], strings.Fields(trim)...); code == 0 || !strings.Contains(out, "upgrade that node") {
				t.Fatalf("with %d new nodes: exit code %d: %s", i, code, out)
			}
			r.wantTrimmed(0)
		}
		n.Stop()
		r.must(n.TryUpgrade())
	}
	eventually(t, "the upgraded cluster trims", func() bool {
		code, _ := command(t, c.Nodes[0], strings.Fields(trim)...)
		return code == 0 && r.describe("orders").FirstOffset == units[2].FirstOffset
	})
}
