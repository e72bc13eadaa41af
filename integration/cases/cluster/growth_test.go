//go:build cases

package cluster

import (
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// newGrowing prepares nodes of which the first ones found the cluster. They take the racks in turn.
func newGrowing(t *testing.T, founders, nodes int, racks []string, args ...string) *harness.Cluster {
	c := harness.NewCluster(t, nodes, append(args, "--bootstrap-expect", fmt.Sprint(founders), "--leaders-balance", "on", "--leaders-balance-delay", "1s")...)
	for i, n := range c.Nodes {
		if len(racks) > 0 {
			n.AddArgs("--node-rack", racks[i%len(racks)])
		}
	}
	return c
}

// createSmall creates the streams small-0, small-1 and so on through one node.
func createSmall(t *testing.T, through *harness.Node, count int) (names []string) {
	conn := rig.Dial(t, through)
	defer conn.Close()
	for i := range count {
		names = append(names, fmt.Sprint("small-", i))
		harness.Must(t, conn.Create(t.Context(), names[i], nil))
		through.Publish(t, names[i], []byte("first"))
	}
	return names
}

// awaitEven waits until nothing moves, and the nodes' replicas are within 10 % of their mean.
func awaitEven(t *testing.T, at *harness.Node, nodes, replicas int) time.Duration {
	t.Helper()
	return rig.Retry(t, time.Duration(nodes)*rig.UsableWithin/2, func() error {
		now := rig.GetJSON[admin.Cluster](t, at, "/api/v1/cluster")
		var held []int
		for _, m := range now.Members {
			held = append(held, m.Replicas)
		}
		mean := float64(replicas) / float64(nodes)
		if len(held) != nodes || now.Moving > 0 || float64(slices.Min(held)) < 0.9*mean || float64(slices.Max(held)) > 1.1*mean {
			return fmt.Errorf("the nodes hold %v replicas, and %d streams move", held, now.Moving)
		}
		return nil
	})
}

// growAndShrink adds nodes to a cluster under load, and removes them with one command.
func growAndShrink(t *testing.T, founders, nodes, streams int, racks ...string) {
	c := newGrowing(t, founders, nodes, racks)
	n1, added := c.Nodes[0], c.Nodes[founders:]
	c.Restart(c.Nodes[:founders]...)
	rig.Eventually(t, "all founders are members", func() bool {
		return len(rig.GetJSON[admin.Cluster](t, n1, "/api/v1/cluster").Members) == founders
	})
	names, ledger := createSmall(t, n1, streams-1), harness.NewLedger()
	n1.Run(t, "stream", "create", "busy").Want(0)
	traffic := harness.StartTraffic(c.Addrs()[:founders], "busy", ledger, 1, 1)
	harness.ReportAtEnd(t, traffic.Problems)
	stop := sync.OnceValue(traffic.Stop)
	defer stop()
	copies := func() (count int) {
		for _, n := range c.Nodes {
			count += strings.Count(n.Log(), "replacing a replica")
		}
		return count
	}

	c.Restart(added...)
	took := awaitEven(t, n1, nodes, 3*streams)
	t.Logf("FIGURE growth from %d to %d nodes: %d replicas are even after %v and %d copies", founders, nodes, 3*streams, took.Round(time.Second), copies())

	remove := []string{"cluster", "remove", "--yes", "--wait"}
	logged := map[*harness.Node]int{}
	for _, n := range added {
		remove = append(remove, n.Name)
		logged[n] = len(n.Log())
	}
	n1.Run(t, remove...).Want(0, "are removed")
	awaitEven(t, n1, founders, 3*streams)
	for _, n := range added {
		rig.AwaitProblem(t, n, "node_removed")
		if out := n.Run(t, "status"); strings.Contains(out.Out+out.Err, "quorum") {
			t.Errorf("%s misses a majority: %s%s", n.Name, out.Out, out.Err)
		}
		if log := n.Log()[logged[n]:]; strings.Contains(log, "a node does not answer") {
			t.Errorf("%s warns of the nodes that have removed it:\n%s", n.Name, log)
		}
		n.Stop()
	}
	harness.Must(t, traffic.AwaitConfirms(t.Context()))
	harness.Must(t, stop())
	rig.CheckStream(t, c.Leader("busy"), "busy", ledger, "at the end")
	for _, name := range names {
		conn := rig.Dial(t, c.Leader(name))
		if got := rig.Messages(t, conn, name, 0, 1); len(got) != 1 {
			t.Errorf("V1: %s has %d messages", name, len(got))
		}
		conn.Close()
	}
}

// Two new nodes get their share of the replicas without a command. After their removal both say so.
func TestGrowth_toFiveNodes(t *testing.T) {
	t.Parallel()
	growAndShrink(t, 3, 5, 10)
}

// The same from six to fifteen nodes in three racks.
func TestGrowth_toFifteenNodes(t *testing.T) {
	harness.LongCase(t)
	growAndShrink(t, 6, 15, 100, "a", "b", "c")
}

// One stream grows until its three of six disks are full. All small streams still take messages.
func TestGrowth_ofOneStreamStopsNoOther(t *testing.T) {
	harness.LongCase(t)
	var disks []string
	for range 6 {
		disks = append(disks, rig.SmallDisk(t, "96m"))
	}
	c := newGrowing(t, 6, 6, nil, "--disk-free-min", fmt.Sprint(rig.AlarmBelow), "--disk-free-min-percent", "0")
	for i, n := range c.Nodes {
		n.DataDir = filepath.Join(disks[i], "data")
	}
	c.Restart(c.Nodes...)
	n1 := c.Nodes[0]
	names := createSmall(t, n1, 36)
	n1.Run(t, "stream", "create", "growing").Want(0)
	alarm := func() bool {
		return slices.ContainsFunc(rig.GetJSON[admin.Cluster](t, n1, "/api/v1/cluster").Members, func(m admin.Member) bool { return m.DiskAlarm })
	}

	// The pace is under test: a megabyte a second crosses the zone before the alarm in about ten seconds.
	for tick := time.Tick(time.Second / 4); !alarm(); <-tick {
		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		conn := rig.Dial(t, n1)
		_ = harness.Publish(ctx, conn, client.PublisherConfig{Stream: "growing"}, make([]byte, 1<<18)) // the alarm stops the last one
		conn.Abort()
		cancel()
	}
	full := rig.GetJSON[admin.Stream](t, n1, "/api/v1/streams/%2F/growing").Replicas
	for _, name := range names {
		s := rig.GetJSON[admin.Stream](t, n1, "/api/v1/streams/%2F/"+name)
		if slices.ContainsFunc(s.Replicas, func(node string) bool { return slices.Contains(full, node) }) {
			t.Errorf("%s is on %v, and the full disks are %v", name, s.Replicas, full)
		}
		c.Leader(name).Publish(t, name, []byte("second"))
	}
}
