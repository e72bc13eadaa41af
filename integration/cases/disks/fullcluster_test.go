//go:build cases

package disks

import (
	"fmt"
	"net/http"
	"path/filepath"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// Retention needs a quorum, but no space for messages. So three full nodes delete what has expired and go on, even if the
// stream's leader restarts meanwhile.
func TestFullDisk_threeNodesFreeThemselves(t *testing.T) {
	t.Parallel()
	var disks []*rig.LowDisk
	var dirs []string
	for range 3 {
		disk := rig.SmallDisk(t, "48m")
		disks = append(disks, &rig.LowDisk{NumberedNode: &rig.NumberedNode{T: t}, Disk: disk})
		dirs = append(dirs, filepath.Join(disk, "data"))
	}
	c := harness.StartClusterIn(t, dirs, append(rig.RetainOften, "--disk-free-min", fmt.Sprint(rig.AlarmBelow), "--disk-free-min-percent", "0")...)
	n := &rig.NumberedNode{T: t, Node: c.Nodes[0], Next: map[string]int{}}
	n.Connect()
	n.Create("kept")
	n.Create("s")
	n.Units("kept", 2)
	began := time.Now()
	n.Units("s", 250)
	age := time.Since(began) + 8*time.Second
	n.Node.Request("PUT", "/api/v1/streams/%2F/s/retention", map[string]string{"max-age": fmt.Sprintf("%.0fs", age.Seconds())}).Want(t, http.StatusOK)
	for _, d := range disks {
		d.Leave(2 * rig.MiB) // below the floor, where no message is written
	}
	for i, d := range disks {
		d.Node = c.Nodes[i]
		rig.Eventually(t, "the alarm is there", func() bool { return level(d) == "alarm" })
	}
	leader := c.Leader("s")
	leader.Kill()
	c.Restart(leader)
	for _, d := range disks {
		rig.Eventually(t, "retention has freed the disk", func() bool { return level(d) == "ok" })
	}
	n.Connect()
	rig.Retry(t, rig.UsableWithin, func() error { // the leader learns of the other nodes' disks a moment later
		return harness.Publish(n.Context(), n.Conn, client.PublisherConfig{Stream: "kept"})
	})
	n.Publish("kept", 10)
	if first := n.Read("kept", rig.FromFirst); first != 0 {
		t.Errorf("V21: a stream without limits begins at %d", first)
	}
}
