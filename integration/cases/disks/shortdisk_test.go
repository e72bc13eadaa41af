//go:build cases

package disks

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// The disks of the followers run low, one after the other. With one low disk the stream continues,
// and every node shows which replica is behind. With two, publishers are stopped and told so, while
// consumers continue. Once space is free again, publishers continue and the replicas become equal.
func TestOperators_lowDisks(t *testing.T) {
	t.Parallel()
	var disks, dirs []string
	for range 3 {
		disk := rig.SmallDisk(t, "64m")
		disks = append(disks, disk)
		dirs = append(dirs, filepath.Join(disk, "data"))
	}
	o := &rig.Operators{T: t, Cluster: harness.StartClusterIn(t, dirs, "--disk-free-min", fmt.Sprint(16*rig.MiB), "--disk-free-min-percent", "0"), Next: map[string]int{}}
	o.Create("s", 500, nil)
	leader := o.Cluster.Leader("s")
	var followers []*rig.LowDisk
	for i, n := range o.Cluster.Nodes {
		if n != leader {
			followers = append(followers, &rig.LowDisk{NumberedNode: &rig.NumberedNode{T: t, Node: n}, Disk: disks[i]})
		}
	}
	first, second := followers[0], followers[1]
	replicaOf := func(n *harness.Node) admin.Replica {
		for _, r := range rig.Parsed[[]admin.Replica](o, second.Node.Run(t, "replica", "list", "s", "-o", "json").Want(0)) {
			if r.Node == n.Name {
				return r
			}
		}
		t.Fatalf("%s has no replica", n.Name)
		return admin.Replica{}
	}
	behind := func(n *harness.Node) float64 {
		v, err := leader.Metric("/metrics/streams", fmt.Sprintf(`millrace_stream_replica_behind_chunks{vhost="/",stream="s",node=%q}`, n.Name))
		if err != nil {
			t.Fatal(err)
		}
		return v
	}

	first.Leave(2 * rig.MiB) // below the floor
	// The alarm alone may come from a measurement in the middle of the filling, above the floor.
	rig.Eventually(o.T, "n has measured the full disk", func() bool {
		disk := rig.GetJSON[admin.Status](t, first.Node, "/api/v1/status").Disk
		return disk.FreeBytes < disk.FloorBytes
	})
	rig.Eventually(o.T, "n's alarm is known", func() bool { return replicaOf(first.Node).DiskAlarm })
	o.Publish("s", 2000)
	if r := replicaOf(first.Node); r.Behind == nil || *r.Behind == 0 {
		t.Errorf("the replica on the full disk is not behind: %+v", r)
	}
	if behind(first.Node) == 0 || behind(second.Node) > 5 {
		t.Errorf("metrics have the full one %v chunks behind, the other %v", behind(first.Node), behind(second.Node))
	}
	if s := second.Node.Run(t, "status"); s.Code != 8 || !strings.Contains(s.Err, first.Node.Name+": disk alarm") {
		t.Errorf("status: exit %d: %s", s.Code, s.Err)
	}

	if s := leader.Run(t, "check", "quorum", second.Node.Name); s.Code != 2 || !strings.Contains(s.Out, first.Node.Name+": its disk is nearly full") {
		t.Errorf("may %s stop? exit %d: %s%s", second.Node.Name, s.Code, s.Out, s.Err)
	}

	second.Leave(14 * rig.MiB) // an alarm, far from the floor
	rig.Eventually(o.T, "publishers are stopped", func() bool { return refused(o, leader) })
	if !strings.Contains(leader.Log(), "disks of other nodes are low") {
		t.Error("the leader's log does not say why")
	}
	s := rig.Parsed[admin.Stream](o, first.Node.Run(t, "stream", "describe", "s", "-o", "json").Want(0))
	if !s.PublishersStopped || s.Messages != 2500 {
		t.Errorf("M3: described as %+v", s)
	}
	ctx, cancel := context.WithTimeout(t.Context(), rig.UsableWithin)
	defer cancel()
	conn := rig.Dial(t, leader)
	defer conn.Close()
	if _, err := rig.ReadNumbered(ctx, conn, "s", rig.FromFirst, 2500); err != nil {
		t.Errorf("readers: %v", err)
	}

	for _, f := range followers {
		harness.Must(t, os.Remove(filepath.Join(f.Disk, "ballast")))
	}
	rig.Eventually(o.T, "publishers go on", func() bool { return !refused(o, leader) })
	o.Publish("s", 500)
	rig.Eventually(o.T, "the full one has caught up", func() bool { return behind(first.Node) == 0 })
	if err := o.Cluster.SameReplicas(); err != nil {
		t.Error(err)
	}
}

// refused reports whether a node refuses new publishers because of low disks.
func refused(o *rig.Operators, at *harness.Node) bool {
	o.T.Helper()
	ctx, cancel := context.WithTimeout(o.T.Context(), rig.UsableWithin)
	defer cancel()
	conn := rig.Dial(o.T, at)
	defer conn.Close()
	pub, err := conn.DeclarePublisher(ctx, client.PublisherConfig{Stream: "s"})
	if err != nil && client.Code(err) != wire.CodePreconditionFailed {
		o.T.Fatal(err)
	}
	if err == nil {
		_ = pub.Close(ctx) // the connection ends with it
	}
	return err != nil
}
