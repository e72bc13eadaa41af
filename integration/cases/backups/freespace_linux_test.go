//go:build cases

package backups

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/rig"
)

func TestRestore_staysAboveTheLowMark(t *testing.T) {
	old, folder := withOrders(t, 24, 256<<10) // 6 MiB
	saved := old.report("backup", folder)
	disk := rig.NewLowDisk(t)
	o := operator{t, disk.Node}
	o.run("stream create precious")
	o.run("stream delete precious --yes")

	disk.Leave(rig.LowBelow + 5*rig.MiB)
	o.expect(terminal.Unsafe, "don't fit", "restore --dry-run", folder)
	o.expect(terminal.Unsafe, "don't fit", "restore", folder)
	same(t, "streams", o.run("stream list -o name"), "")

	// The node stops a restore that has passed the check, as when others fill the disk meanwhile.
	o.expect(terminal.Failed, "would get low", "restore --skip-space-check", folder)
	same(t, "the disk was low", strings.Contains(o.Log(), "the disk is getting low"), false)
	same(t, "deleted streams", o.run("stream deleted -o name"), "precious\n")

	// A repeated run needs free space only for the remainder.
	disk.Leave(rig.LowBelow + 4*rig.MiB)
	same(t, "R3: digests", o.report("restore", folder).digests(), saved.digests())
}

func TestBackup_refusesASmallDisk(t *testing.T) {
	o, _ := withOrders(t, 2, 256<<10)
	disk := rig.SmallDisk(t, "300k")
	o.expect(terminal.Unsafe, "don't fit", "backup --dry-run", filepath.Join(disk, "new", "folder"))
	o.expect(terminal.Unsafe, "don't fit", "stream export orders", filepath.Join(disk, "file"))
}
