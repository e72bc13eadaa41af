//go:build cases

package kafka

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// A node that is short of space erases deleted streams at once, so no undelete would bring this one back.
func TestSwitch_deletesNothingOnALowDisk(t *testing.T) {
	disk := rig.NewLowDisk(t)
	a, c := startWithOrders(t)
	c.create("gone", 1)
	c.store("gone", "x")
	a.Run("user add mover --tags administrator")
	b := rig.Site{T: t, Node: disk.Node}
	b.Run("mirror create dr", sourceFlag(a))
	b.Await("gone-0", mirror.CaughtUp, 1)
	b.Await("orders-0", mirror.CaughtUp, 4)
	a.Run("super delete gone --yes")
	disk.Leave(rig.AlarmBelow * 3 / 2)
	rig.Eventually(t, "the check finds the low disk", func() bool {
		return strings.Contains(b.Node.Run(t, "mirror", "switch", "dr", "--dry-run").Text(), "a low disk here")
	})
	b.Expect(terminal.Unsafe, "a low disk here", "mirror switch dr")
	same(t, "V1: the messages", b.Node.Run(t, "consume", "gone-0").Out, "x\n")
}
