//go:build cases

package operations

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// healthWithin is how long an answer about a node's health may take.
const healthWithin = time.Second

// health holds all of a node's reports about itself and its cluster.
type health struct {
	t    *testing.T
	name string // of the state that the node is in
	node *harness.Node

	alive, ready int      // statuses of /healthz and /readyz
	why          string   // /readyz
	metricReady  float64  // millrace_ready
	metrics      []string // kinds of problems with a value in /metrics
	counted      []string // kinds of problems whose own gauge is above 0
	page         []string // kinds of problems in the data of the page; nil if it has none
	pageSays     string
	exit         int // of millrace status
	status       string
	slowest      time.Duration
}

// problemGauges maps the gauges that count nodes and streams to their kinds of problem.
var problemGauges = map[string]string{
	"millrace_nodes_down": "node_down", "millrace_streams_without_leader": "stream_unled", "millrace_streams_under_replicated": "under_replicated",
}

// lookAt collects all of a node's health reports.
func lookAt(t *testing.T, n *harness.Node, state string) *health {
	t.Helper()
	h := &health{t: t, name: state, node: n}
	h.alive, _ = h.ask("/healthz")
	h.ready, h.why = h.ask("/readyz")
	_, metrics := h.ask("/metrics")
	for line := range strings.Lines(metrics) {
		series, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		if kind, ok := strings.CutPrefix(series, `millrace_problems{kind="`); ok && value != "0" {
			h.metrics = append(h.metrics, strings.TrimSuffix(kind, `"}`))
		}
		if kind := problemGauges[series]; kind != "" && value != "0" {
			h.counted = append(h.counted, kind)
		}
		if series == "millrace_ready" {
			_, _ = fmt.Sscan(value, &h.metricReady)
		}
	}
	_, h.pageSays = h.ask("/api/v1/status")
	var page struct {
		Problems []struct{ Kind string }
	}
	if json.Unmarshal([]byte(h.pageSays), &page) == nil {
		for _, p := range page.Problems {
			h.page = append(h.page, p.Kind)
		}
	}
	slices.Sort(h.metrics)
	slices.Sort(h.page)
	h.page = slices.Compact(h.page)
	begin := time.Now()
	outcome := n.Run(t, "status")
	h.exit = outcome.Code
	h.status = outcome.Text()
	h.slowest = max(h.slowest, time.Since(begin))
	return h
}

// ask bounds its wait, since some versions never answer.
func (h *health) ask(path string) (status int, body string) {
	h.t.Helper()
	begin := time.Now()
	answer := h.node.Request("GET", path, nil, harness.Within(5*healthWithin))
	if answer.Err != nil {
		h.t.Fatalf("%s: %s does not answer: %v", h.name, h.node.Name, answer)
	}
	h.slowest = max(h.slowest, time.Since(begin))
	return answer.Status, answer.Body
}

// want returns how the reports differ from the wanted state: whether clients are served, why not,
// and the kinds of problems.
func (h *health) want(ready bool, why string, kinds ...string) (problems []string) {
	bad := func(format string, args ...any) { problems = append(problems, fmt.Sprintf(format, args...)) }
	for where, says := range map[string]string{"/readyz": h.why, "the page's data": h.pageSays, "millrace status": h.status} {
		if !strings.Contains(says, why) {
			bad("%s says: %s", where, says)
		}
	}
	if h.alive != http.StatusOK {
		bad("/healthz answers %d", h.alive)
	}
	if (h.ready == http.StatusOK) != ready || (h.metricReady == 1) != ready {
		bad("/readyz answers %d, %s; millrace_ready is %v", h.ready, strings.TrimSpace(h.why), h.metricReady)
	}
	slices.Sort(kinds)
	if !slices.Equal(h.metrics, kinds) {
		bad("/metrics has %q", h.metrics)
	}
	for gauge, kind := range problemGauges {
		if slices.Contains(h.counted, kind) != slices.Contains(kinds, kind) {
			bad("%s disagrees with the problems %q", gauge, kinds)
		}
	}
	if h.page != nil && !slices.Equal(h.page, kinds) || h.page == nil && len(kinds) > 0 && !strings.Contains(h.pageSays, "not ready") {
		bad("the page's data have %q: %s", h.page, h.pageSays)
	}
	if want := map[bool]int{true: 0, false: 8}[len(kinds) == 0]; h.exit != want {
		bad("millrace status exits %d, want %d: %s", h.exit, want, h.status)
	}
	return problems
}

// agree waits until all of a node's reports show the wanted state.
func agree(t *testing.T, n *harness.Node, state string, ready bool, why string, kinds ...string) {
	t.Helper()
	var problems []string
	var slowest time.Duration
	for end := time.Now().Add(rig.UsableWithin); time.Now().Before(end); {
		h := lookAt(t, n, state)
		slowest = max(slowest, h.slowest)
		problems = h.want(ready, why, kinds...)
		if len(problems) == 0 {
			t.Logf("FIGURE health, %s: the slowest answer took %d ms; goal %d ms", state, slowest.Milliseconds(), healthWithin.Milliseconds())
			if slowest > 5*healthWithin {
				t.Errorf("%s: an answer took %v", state, slowest)
			}
			return
		}
	}
	t.Fatalf("%s: %s does not say in all ways that clients are served (%v) and the problems are %q:\n%s", state, n.Name, ready, kinds, strings.Join(problems, "\n"))
}

// A node answers health checks at once, and its console, status, metrics and /readyz agree. This
// holds while the cluster is founded, when it loses its majority, and when a node returns alone
// after a power cut.
func TestHealth_ofACluster(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	ready, err := n1.Launch()
	if err != nil {
		t.Fatal(err)
	}
	rig.Eventually(t, "the HTTP port is open", func() bool { return dials(n1.HTTP) })
	agree(t, n1, "founding", false, "1 of 3 expected nodes", "node_waiting")
	n1.Run(t, "check", "cluster").Want(2, "1 of 3 expected nodes")
	if _, err := net.Dial("tcp", n1.Stream); !errors.Is(err, syscall.ECONNREFUSED) {
		t.Errorf("a client that comes during the founding: %v", err)
	}
	c.Restart(n2, n3)
	if err := ready(); err != nil {
		t.Fatal(err)
	}
	conn := rig.Dial(t, n1)
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	agree(t, n1, "healthy", true, "")
	n3.Kill()
	agree(t, n1, "one node dead", true, "", "node_down", "under_replicated")
	n2.Pause() // as if its machine hung: it refuses no connection
	agree(t, n1, "no majority", false, "missing: n2, n3", "metadata_unled", "no_majority", "node_down", "stream_stuck", "under_replicated")
	if !dials("http://" + n1.Stream) {
		t.Error("readers can't come any more")
	}
	n1.Kill()
	n2.Kill()
	if _, err = n1.Launch(); err != nil {
		t.Fatal(err)
	}
	rig.Eventually(t, "the HTTP port is open", func() bool { return dials(n1.HTTP) })
	agree(t, n1, "alone after a power cut", false, "missing: n2, n3", "node_waiting")
}

// Stopped publishers count as a problem, but the node stays ready for consumers.
func TestHealth_ofALowDisk(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t)
	d.Create("orders")
	agree(t, d.Node, "one node alone", true, "")
	d.Leave(rig.LowBelow - rig.MiB)
	agree(t, d.Node, "disk low", true, "", "disk_low")
	d.Leave(rig.AlarmBelow - rig.MiB)
	agree(t, d.Node, "disk alarm", true, "", "disk_alarm", "stream_blocked")
}

// A replica that can't write raises an alarm on every node. It does not count as in sync, nor
// towards the majority that lets another node stop.
func TestHealth_ofAStoppedReplica(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	conn := rig.Dial(t, n1)
	if err := conn.Create(t.Context(), "orders", nil); err != nil {
		t.Fatal(err)
	}
	const limit = 1 << 20 // no file of the metadata gets that large here
	if err := unix.Prlimit(n3.PID(), unix.RLIMIT_FSIZE, &unix.Rlimit{Cur: limit, Max: limit}, nil); err != nil {
		t.Fatal(err)
	}
	pub, err := conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders"})
	if err != nil {
		t.Fatal(err)
	}
	for range 2 * limit / 1024 {
		if _, err := pub.Publish(make([]byte, 1024)); err != nil {
			t.Fatal(err)
		}
	}
	if err := pub.Drain(t.Context()); err != nil {
		t.Fatal(err)
	}
	said := func(n *harness.Node, exit int, says string, args ...string) {
		t.Helper()
		rig.Eventually(t, strings.Join(args, " ")+" says so", func() bool {
			outcome := n.Run(t, args...)
			return outcome.Code == exit && strings.Contains(outcome.Text(), says)
		})
	}
	said(n1, 2, "the replica on n3 has stopped", "check", "stream", "orders")
	said(n1, 2, "only n1 would be (n3: ", "check", "quorum", n2.Name)
	said(n1, 0, "n3 may be stopped", "check", "quorum", n3.Name)
	// The leader reports the follower as behind after replication.DelayMax. Wait for that state, because only it lasts.
	problems := []string{"disk_failed", "follower_behind", "replica_stopped", "under_replicated"}
	for _, n := range []*harness.Node{n1, n2} {
		agree(t, n, "a replica has stopped, asked at "+n.Name, true, "", problems...)
	}
	agree(t, n3, "what n3 writes fails", false, "the disk has failed", problems...)
}

func dials(url string) bool {
	conn, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
	if err != nil {
		return false
	}
	_ = conn.Close()
	return true
}
