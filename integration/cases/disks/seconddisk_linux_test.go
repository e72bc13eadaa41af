//go:build cases

package disks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// With streams/ on a disk of its own, the node starts beside lost+found and other foreign files, and the alarm
// follows whichever disk is low.
func TestLowDisk_streamsOnAnotherDisk(t *testing.T) {
	t.Parallel()
	first, second := rig.SmallDisk(t, "48m"), rig.SmallDisk(t, "64m")
	data := filepath.Join(first, "data")
	harness.Must(t, os.Mkdir(data, 0o700))
	harness.Must(t, os.Symlink(second, filepath.Join(data, "streams")))
	harness.Must(t, os.Mkdir(filepath.Join(second, "lost+found"), 0o700))
	harness.Must(t, os.WriteFile(filepath.Join(second, "notes.txt"), nil, 0o600))
	node := &rig.NumberedNode{T: t, Node: harness.StartIn(t, data, "--disk-free-min", fmt.Sprint(rig.AlarmBelow), "--disk-free-min-percent", "0"), Next: map[string]int{}}
	node.Connect()
	node.Create("s")
	node.Restart(func() { node.Node.Stop() })
	for _, kept := range []string{"lost+found", "quarantine/streams~notes.txt.0"} {
		if _, err := os.Stat(filepath.Join(second, kept)); err != nil {
			t.Error(err)
		}
	}
	for _, disk := range []string{filepath.Join(second, "lost+found"), first} {
		d := &rig.LowDisk{NumberedNode: node, Disk: disk}
		d.Leave(rig.AlarmBelow / 2)
		rig.Eventually(t, "an alarm for "+disk, func() bool { return level(d) == "alarm" })
		d.Leave(30 * rig.MiB)
		rig.Eventually(t, "the alarm's end", func() bool { return level(d) == "ok" })
		d.Publish("s", 1)
	}
}
