//go:build cases

package kafka

import (
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A low disk runs retention, and the status advises shorter limits and trims. Only the control gives way to them.
func TestCompact_noFullDiskDeletesARecord(t *testing.T) {
	t.Parallel()
	d := rig.NewLowDisk(t, harness.WithKafka)
	s := rig.Site{T: t, Node: d.Node}
	c := dial(t, d.Node)
	c.createTable("table", compact, "retention.bytes=3000", "retention.ms=1000")
	c.createTable("control")
	d.Leave(rig.AlarmBelow - rig.MiB)
	awaitMetric(t, d.Node, "disk_alarm", 1)

	s.Run("policy set tight .* --operator --max-bytes 3000 --yes")
	awaitLoss(s, "control")
	s.Run("stream trim control --all --yes")
	s.Expect(terminal.Unsafe, "--accept compact", "stream trim table --all --yes")
	s.Expect(terminal.Unsafe, "--accept compact", "stream retention table --set max-bytes=3000")
	c.want(6, produce("table", encodedBatch(t, "none", keyed("busy", "refused"))))
	wantTable(s, "table")

	d.Node.Kill()
	d.Node.Restart()
	wantTable(s, "table")
}
