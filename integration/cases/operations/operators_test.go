//go:build cases

package operations

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func newOperators(t *testing.T, args ...string) *rig.Operators {
	t.Helper()
	return &rig.Operators{T: t, Cluster: harness.StartCluster(t, 3, args...), Next: map[string]int{}}
}

// An operator asks each of three nodes about streams that it does not lead or does not hold. Every
// node gives the leader's answer, and a change on one node shows on all.
func TestOperators_anyNode(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	o := newOperators(t)
	const messages = 500
	one := map[string]string{"initial-cluster-size": "1", "stream-max-segment-size-bytes": "100000"}
	for _, stream := range []string{"everywhere", "once-1", "once-2", "once-3"} {
		arguments := one
		if stream == "everywhere" {
			arguments = map[string]string{"stream-max-segment-size-bytes": "100000"}
		}
		o.Create(stream, messages, arguments)
	}
	for _, stream := range []string{"everywhere", "once-1", "once-2", "once-3"} {
		leader := o.Cluster.Leader(stream)
		leader.Run(t, "tracking", "set", stream, "app", "100", "--yes").Want(0)
		if stream == "everywhere" {
			if err := o.Cluster.AwaitLevel(stream); err != nil {
				t.Fatal(err)
			}
		}
		asLed := map[string]string{}
		ask := [][]string{
			{"stream", "describe", stream}, {"segment", "list", stream}, {"segment", "dump", stream, "00000000000000000001.0"},
			{"tracking", "list", stream, "--kind", "writer"}, {"segment", "verify", stream}, {"replica", "repair", stream},
			{"stream", "retention", stream, "--set", "max-bytes=1B", "--dry-run"},
		}
		for _, args := range ask {
			asLed[strings.Join(args, " ")] = stable(leader.Run(t, append(args, "-o", "json")...).Want(0))
		}
		for _, at := range o.Cluster.Nodes {
			for _, args := range ask {
				if got := stable(at.Run(t, append(args, "-o", "json")...).Want(0)); got != asLed[strings.Join(args, " ")] {
					t.Errorf("%s at %s:\n%s\nat the leader %s:\n%s", strings.Join(args, " "), at.Name, got, leader.Name, asLed[strings.Join(args, " ")])
				}
			}
			list := rig.Parsed[[]admin.Stream](o, at.Run(t, "stream", "list", "-o", "json").Want(0))
			for _, s := range list {
				if s.Messages != messages || s.StatsOf != s.Leader {
					t.Errorf("M3: stream list at %s: %s has %d messages by %q", at.Name, s.Name, s.Messages, s.StatsOf)
				}
			}
		}
		for i, at := range o.Cluster.Nodes {
			readers(o, stream, at, i)
		}
	}
	trims(o, "everywhere")
	for _, at := range o.Cluster.Nodes { // a replica by name
		for _, of := range o.Cluster.Nodes {
			s := rig.Parsed[admin.Stream](o, at.Run(t, "stream", "describe", "everywhere", "--node", of.Name, "-o", "json").Want(0))
			if s.StatsOf != of.Name {
				t.Errorf("asked %s for the replica of %s: %q answers", at.Name, of.Name, s.StatsOf)
			}
		}
	}
}

// readers changes and reads stored offsets, each time through another node.
func readers(o *rig.Operators, stream string, at *harness.Node, i int) {
	o.T.Helper()
	other := o.Cluster.Nodes[(i+1)%len(o.Cluster.Nodes)]
	value := uint64(200 + i)
	at.Run(o.T, "tracking", "set", stream, "app", fmt.Sprint(value), "--yes").Want(0)
	at.Run(o.T, "tracking", "copy", stream, "app", "copied", "--yes").Want(0)
	for _, reference := range []string{"app", "copied"} {
		if r := rig.Parsed[admin.TrackingEntry](o, other.Run(o.T, "tracking", "get", stream, reference, "-o", "json").Want(0)); r.Value != value {
			o.T.Errorf("V13: %s of %s: %d was set at %s, %s says %d", reference, stream, value, at.Name, other.Name, r.Value)
		}
	}
	other.Run(o.T, "tracking", "delete", stream, "copied", "--yes").Want(0)
	if s := at.Run(o.T, "tracking", "get", stream, "copied"); s.Code != 3 {
		o.T.Errorf("copied of %s was deleted at %s; at %s: exit %d: %s", stream, other.Name, at.Name, s.Code, s.Out)
	}
	if list := rig.Parsed[[]admin.TrackingEntry](o, at.Run(o.T, "tracking", "expire", stream, "--older-than", "1h", "--dry-run", "-o", "json").Want(0)); len(list) != 0 {
		o.T.Errorf("expire at %s: %+v", at.Name, list)
	}
}

// trims sets and runs retention through a node that does not lead the stream.
func trims(o *rig.Operators, stream string) {
	o.T.Helper()
	follower := o.Cluster.Others(o.Cluster.Leader(stream))[0]
	before := rig.Parsed[admin.Retention](o, follower.Run(o.T, "stream", "retention", stream, "-o", "json").Want(0))
	r := rig.Parsed[admin.Retention](o, follower.Run(o.T, "stream", "retention", stream, "--set", "max-bytes=100KB", "-o", "json").Want(0))
	if r.MaxBytes != 100_000 || !r.Leads || r.Unknown != "" {
		o.T.Errorf("limits set at %s: %+v", follower.Name, r)
	}
	r = rig.Parsed[admin.Retention](o, follower.Run(o.T, "stream", "retention", stream, "--run", "-o", "json").Want(0))
	if len(before.Units) < 3 || r.FirstOffset <= before.FirstOffset {
		o.T.Errorf("a run at %s: first offset %d, it was %d", follower.Name, r.FirstOffset, before.FirstOffset)
	}
}

// stable leaves out of a JSON answer what changes from call to call.
func stable(text string) string {
	return strings.Join(slices.DeleteFunc(strings.Split(text, "\n"), func(line string) bool {
		return slices.ContainsFunc([]string{`"now"`, `"next_check"`, `"window_ms"`}, func(key string) bool { return strings.Contains(line, key) })
	}), "\n")
}

// One node is stopped and another hangs. Every reading command ends in bounded time, prints what it
// knows, and says what is missing.
func TestOperators_whileNodesAreDown(t *testing.T) {
	t.Parallel()
	o := newOperators(t)
	o.Create("everywhere", 10, nil)
	for i := range 3 {
		o.Create(fmt.Sprint("once-", i+1), 10, map[string]string{"initial-cluster-size": "1"})
	}
	if err := o.Cluster.AwaitLevel("everywhere"); err != nil {
		t.Fatal(err)
	}
	hung := o.Cluster.Leader("everywhere")
	others := o.Cluster.Others(hung)
	left, gone := others[0], others[1]
	before := rig.Parsed[[]admin.Stream](o, left.Run(t, "stream", "list", "-o", "json").Want(0))
	gone.Kill()
	hung.Pause()
	defer hung.Continue()
	const bound = 5 * time.Second
	slowest := time.Duration(0)
	for _, row := range []struct {
		args []string
		code []int // one of these
	}{
		{[]string{"status"}, []int{8}},
		{[]string{"cluster", "info"}, []int{0}},
		{[]string{"cluster", "members"}, []int{0}},
		{[]string{"cluster", "leader"}, []int{8}},
		{[]string{"node", "info", gone.Name}, []int{0}},
		{[]string{"stream", "list"}, []int{0}},
		{[]string{"stream", "describe", "everywhere"}, []int{0}},
		{[]string{"replica", "list", "everywhere"}, []int{0}},
		{[]string{"segment", "list", "everywhere"}, []int{6}},
		{[]string{"segment", "list", "everywhere", "--node", left.Name}, []int{0}},
		{[]string{"segment", "list", "everywhere", "--node", gone.Name}, []int{6}},
		{[]string{"segment", "verify", "everywhere"}, []int{8}},
		{[]string{"segment", "verify", "--all"}, []int{8}},
		{[]string{"tracking", "list", "everywhere"}, []int{6}},
		{[]string{"stream", "retention", "everywhere"}, []int{6}},
	} {
		s := left.Run(t, row.args...)
		slowest = max(slowest, s.Took)
		if s.Took > bound || !slices.Contains(row.code, s.Code) {
			t.Errorf("millrace %s: exit %d (want %v) after %v: %s%s", strings.Join(row.args, " "), s.Code, row.code, s.Took, s.Out, s.Err)
		}
	}
	for _, path := range []string{"/metrics", "/metrics/streams", "/api/v1/status", "/readyz"} {
		begin := time.Now()
		if err := left.Request("GET", path, nil).Err; err != nil || time.Since(begin) > bound {
			t.Errorf("%s: %v after %v", path, err, time.Since(begin))
		}
	}
	t.Logf("FIGURE operators: with one node killed and one hung the slowest answer took %d ms, bound %d ms", slowest.Milliseconds(), bound.Milliseconds())

	s := left.Run(t, "segment", "verify", "everywhere")
	for _, silent := range []*harness.Node{gone, hung} {
		if !strings.Contains(s.Out, "is down") || !strings.Contains(s.Err, "2 replicas (") || !strings.Contains(s.Err, "everywhere on "+silent.Name) {
			t.Errorf("segment verify does not say that %s was not asked: %s%s", silent.Name, s.Out, s.Err)
		}
	}

	list := rig.Parsed[[]admin.Stream](o, left.Run(t, "stream", "list", "-o", "json").Want(0))
	if len(list) != len(before) {
		t.Fatalf("%d streams are listed, there were %d", len(list), len(before))
	}
	for i, s := range list {
		here := slices.Contains(s.Replicas, left.Name)
		if here && (s.StatsOf != left.Name || s.Messages != before[i].Messages) || !here && (s.StatsOf != "" || s.Unknown == "") {
			t.Errorf("%s on %v: %d messages by %q, unknown %q", s.Name, s.Replicas, s.Messages, s.StatsOf, s.Unknown)
		}
	}
	replicas := rig.Parsed[[]admin.Replica](o, left.Run(t, "replica", "list", "everywhere", "-o", "json").Want(0))
	for _, r := range replicas {
		if (r.NextOffset != nil) != (r.Node == left.Name) {
			t.Errorf("replica of %s: %+v", r.Node, r)
		}
	}
}

// `check quorum` refuses a stop if even one stream, or only the metadata, would lose its majority.
// It agrees otherwise.
func TestOperators_safeToStop(t *testing.T) {
	t.Parallel()
	o := newOperators(t)
	n1, n2, n3 := o.Cluster.Nodes[0], o.Cluster.Nodes[1], o.Cluster.Nodes[2]
	check := func(of *harness.Node, want int, says string) {
		t.Helper()
		rig.Retry(t, rig.UsableWithin, func() error {
			if s := n1.Run(t, "check", "quorum", of.Name); s.Code != want || !strings.Contains(s.Out, says) {
				return fmt.Errorf("may %s stop? exit %d, want %d: %s%s", of.Name, s.Code, want, s.Out, s.Err)
			}
			return nil
		})
	}
	for i := range 5 {
		o.Create(fmt.Sprint("s", i), 10, nil)
	}
	for _, n := range o.Cluster.Nodes {
		check(n, 0, n.Name+" may be stopped: metadata and 5 streams")
	}

	// One stream of two replicas, on n2 and another: each is needed.
	o.Create("critical", 10, map[string]string{"initial-cluster-size": "2"})
	replicas := rig.Parsed[admin.Stream](o, n1.Run(t, "stream", "describe", "critical", "-o", "json").Want(0)).Replicas
	for _, n := range o.Cluster.Nodes {
		if slices.Contains(replicas, n.Name) {
			check(n, 2, "stream critical: 2 of 2 replicas must be in sync")
		} else {
			check(n, 0, "may be stopped")
		}
	}
	n1.Run(t, "stream", "delete", "critical", "--yes").Want(0)

	// One node down: all three-fold streams need both others, and so do metadata.
	n3.Kill()
	check(n2, 2, "metadata: 2 of 3 voters must be up")
	check(n3, 0, "may be stopped")
	for i := range 5 {
		n1.Run(t, "stream", "delete", fmt.Sprint("s", i), "--yes").Want(0)
	}
	check(n2, 2, "metadata: 2 of 3 voters must be up")
	o.Cluster.Restart(n3)
	check(n2, 0, "may be stopped")
	n2.Kill()
	n3.Kill()
	check(n2, 2, "the metadata has no leader")
	if s := n2.Run(t, "check", "quorum", "n1"); s.Code != 3 {
		t.Errorf("a node that does not answer: exit %d: %s%s", s.Code, s.Out, s.Err)
	}
}

// TestOperators_publishWithoutAMajority: the command says what it waits for, and
// ends in bounded time, whether the node that is left led the stream or not.
func TestOperators_publishWithoutAMajority(t *testing.T) {
	t.Parallel()
	o := newOperators(t)
	o.Create("orders", 10, nil)
	lines := filepath.Join(t.TempDir(), "lines.txt")
	if err := os.WriteFile(lines, []byte("one\ntwo\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, leads := range []bool{true, false} {
		leader := o.Cluster.Leader("orders")
		if err := o.Cluster.AwaitLevel("orders"); err != nil {
			t.Fatal(err)
		}
		gone := o.Cluster.Others(leader)
		left := leader
		if !leads {
			left = gone[0]
			gone = []*harness.Node{leader, gone[1]}
		}
		for _, n := range gone {
			n.Kill()
		}
		s := left.Run(t, "publish", "orders", lines, "--stream", left.Stream, "--timeout", "6s")
		if s.Code != 6 || !strings.Contains(s.Err, "waiting for ") || s.Took > 20*time.Second {
			t.Errorf("the leader is left: %v: exit %d after %v: %s%s", leads, s.Code, s.Took, s.Out, s.Err)
		}
		t.Logf("the leader is left: %v: after %v: %s", leads, s.Took, s.Err)
		o.Cluster.Restart(gone...)
		left.Run(t, "publish", "orders", lines, "--stream", left.Stream).Want(0)
	}
}
