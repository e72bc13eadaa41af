//go:build cases

package disks

import (
	"fmt"
	"path/filepath"
	"slices"
	"testing"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Streams that are created through a node with a disk alarm go to the other nodes.
func TestPlacement_avoidsAFullDisk(t *testing.T) {
	t.Parallel()
	disk := rig.SmallDisk(t, "48m")
	c := harness.StartClusterIn(t, []string{filepath.Join(disk, "data"), t.TempDir(), t.TempDir()},
		"--disk-free-min", fmt.Sprint(rig.AlarmBelow), "--disk-free-min-percent", "0")
	full, other := c.Nodes[0], c.Nodes[1]
	newDamagedStream(t, full, "old") // a node without replicas raises no alarm
	saved, file := newDamagedStream(t, full, "saved"), filepath.Join(t.TempDir(), "saved")
	rig.WantCommand(t, full, "replica count saved 1 --yes", 0, "")
	rig.Eventually(t, "one replica is left", func() bool { return len(saved.holders()) == 1 })
	saved.publish(1, 100)
	rig.WantCommand(t, full, "backup "+file, 0, "")
	rig.WantCommand(t, full, "stream delete saved --yes --now", 0, "")

	(&rig.LowDisk{NumberedNode: &rig.NumberedNode{T: t, Node: full}, Disk: disk}).Leave(rig.AlarmBelow / 2)
	for _, n := range c.Nodes {
		rig.Eventually(t, n.Name+" knows of the alarm", func() bool { return rig.GetJSON[admin.Cluster](t, n, "/api/v1/cluster").Members[0].DiskAlarm })
	}
	conn, one := rig.Dial(t, full), map[string]string{"initial-cluster-size": "1"}
	defer conn.Close()
	harness.Must(t, conn.Create(t.Context(), "by-client", one))
	harness.Must(t, full.Call("POST", "/api/v1/streams", admin.CreateStream{Name: "by-http", Arguments: one}, nil))
	rig.WantCommand(t, full, "super create super --partitions 3 --replicas 2", 0, "")
	rig.WantCommand(t, full, "restore --only saved "+file, 0, "")

	streams := slices.DeleteFunc(rig.GetJSON[[]admin.Stream](t, other, "/api/v1/streams"), func(s admin.Stream) bool { return s.Name == "old" })
	if len(streams) != 6 {
		t.Errorf("%d streams, want 6", len(streams))
	}
	for _, s := range streams {
		if slices.Contains(s.Replicas, full.Name) {
			t.Fatalf("%s is on %v", s.Name, s.Replicas)
		}
		(&damagedStream{t: t, node: c.Named(s.Leader), stream: s.Name}).publish(1, 100)
	}
}
