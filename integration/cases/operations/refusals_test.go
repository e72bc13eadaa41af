//go:build cases

package operations

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A command that would lose data or a majority, or have no effect, is refused with its exit code
// and a reason. This holds with all nodes up, and with one node lost.
func TestOperators_refusals(t *testing.T) {
	t.Parallel()
	o := newOperators(t)
	o.Create("all", 10, nil)
	o.Create("one", 10, map[string]string{"initial-cluster-size": "1"})
	at := o.Cluster.Nodes[0]
	home := rig.Parsed[admin.Stream](o, at.Run(t, "stream", "describe", "one", "-o", "json").Want(0)).Leader
	away := o.Cluster.Others(o.Cluster.Named(home))
	lost, other := away[0], away[1]
	asked := o.Cluster.Named(home)
	type row struct {
		args []string
		code int
		says string
	}
	refused := func(rows []row) {
		t.Helper()
		for _, r := range rows {
			s := asked.Run(t, r.args...)
			if s.Code != r.code || !strings.Contains(s.Err, r.says) {
				t.Errorf("millrace %s: exit %d, want %d, saying %q: %s%s", strings.Join(r.args, " "), s.Code, r.code, r.says, s.Out, s.Err)
			}
		}
	}
	refused([]row{
		{[]string{"replica", "remove", "one", home, "--yes"}, 7, "add one on another node first"},
		{[]string{"replica", "remove", "one", other.Name, "--yes"}, 4, "has none on"},
		{[]string{"replica", "add", "all", home}, 4, "replica exists"},
		{[]string{"replica", "add", "one", "nobody"}, 3, "nobody"},
		{[]string{"replica", "move", "all", home, other.Name}, 4, "replica exists"},
		{[]string{"replica", "move", "one", other.Name, lost.Name}, 4, "has none on"},
		{[]string{"replica", "transfer", "one", other.Name}, 4, other.Name},
		{[]string{"replica", "transfer", "all", "nobody"}, 4, "nobody"},
		{[]string{"replica", "repair", "none"}, 3, "none"},
		{[]string{"cluster", "remove", "nobody", "--yes"}, 3, "its members are"},
		{[]string{"cluster", "remove", home}, 2, "there is no terminal to confirm on"},
		{[]string{"cluster", "transfer", "nobody"}, 3, "nobody"},
		{[]string{"cluster", "recover", "--data-dir", asked.DataDir, "--i-understand-data-loss"}, 1, "stop the node first"},
		{[]string{"node", "drain", "nobody"}, 3, "nobody"},
		{[]string{"node", "undrain", "nobody"}, 3, "nobody"},
	})

	lost.Kill()
	rig.Eventually(o.T, "the lost node is missed", func() bool { return down(o, asked, lost) })
	refused([]row{
		{[]string{"cluster", "remove", other.Name, "--yes"}, 7, "without"},
		{[]string{"replica", "remove", "all", other.Name, "--yes"}, 7, lost.Name},
		{[]string{"replica", "add", "one", lost.Name}, 7, "does not answer"},
		{[]string{"replica", "transfer", "all", lost.Name}, 7, "does not answer"},
		{[]string{"cluster", "transfer", lost.Name}, 7, "does not answer"},
	})
	// Nothing of it was done.
	for _, stream := range []string{"all", "one"} {
		s := rig.Parsed[admin.Stream](o, asked.Run(t, "stream", "describe", stream, "-o", "json").Want(0))
		if want := map[string]int{"all": 3, "one": 1}[stream]; len(s.Replicas) != want || s.Messages != 10 {
			t.Errorf("M3: %s has %d messages on %v", stream, s.Messages, s.Replicas)
		}
	}
}

// down reports whether the asked node counts another node as down.
func down(o *rig.Operators, asked, node *harness.Node) bool {
	o.T.Helper()
	for _, m := range rig.Parsed[[]admin.Member](o, asked.Run(o.T, "cluster", "members", "-o", "json").Want(0)) {
		if m.Node == node.Name {
			return m.State == "down"
		}
	}
	return false
}

// Retention removes the same messages from every replica, also after each node has led the stream.
func TestOperators_retentionEverywhere(t *testing.T) {
	t.Parallel()
	o := newOperators(t, rig.RetainOften...)
	o.Create("s", 0, map[string]string{"stream-max-segment-size-bytes": "100000", "max-length-bytes": "300000"})
	first := uint64(0)
	for _, leader := range o.Cluster.Nodes {
		o.Cluster.Nodes[0].Run(t, "replica", "transfer", "s", leader.Name).Want(0)
		o.Publish("s", 2000) // 2 MB: twenty segments
		var stats []admin.Stream
		rig.Eventually(o.T, "all replicas begin at the same message, behind the last round's", func() bool {
			stats = stats[:0]
			for _, n := range o.Cluster.Nodes {
				var f admin.Stream
				body, err := n.Get("/api/v1/streams/%2F/s?node=" + n.Name)
				if err != nil || json.Unmarshal(body, &f) != nil {
					t.Fatalf("%v: %s", err, body)
				}
				stats = append(stats, f)
			}
			for _, f := range stats {
				if f.FirstOffset != stats[0].FirstOffset || f.FirstOffset <= first || f.NextOffset != stats[0].NextOffset {
					return false
				}
			}
			return stats[0].Bytes.User < 600_000
		})
		for i, f := range stats {
			if d := max(f.Bytes.Disk, stats[0].Bytes.Disk) - min(f.Bytes.Disk, stats[0].Bytes.Disk); d > 200_000 {
				t.Errorf("led by %s: %s takes %d bytes of disk, %s %d", leader.Name, o.Cluster.Nodes[i].Name, f.Bytes.Disk, o.Cluster.Nodes[0].Name, stats[0].Bytes.Disk)
			}
		}
		t.Logf("FIGURE retention on three nodes, led by %s: all begin at message %d of %d", leader.Name, stats[0].FirstOffset, stats[0].NextOffset)
		first = stats[0].FirstOffset
	}
	if err := o.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}
