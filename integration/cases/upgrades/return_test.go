//go:build cases

package upgrades

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

// A cluster that can no longer roll back can still return to the last release through a backup or its bucket.
func TestBackup_lastReleaseRestoresAnUpgradedCluster(t *testing.T) {
	t.Parallel()
	backup := t.TempDir()
	url := "file://" + t.TempDir()
	n := harness.Start(t, harness.WithKafka, "--bucket-url", url, "--bucket-interval", "1s")
	n.Run(t, "stream", "create", "orders").Want(0)
	n.StartCommand(t, strings.NewReader("one\ntwo\n"), "publish", "orders").Finish().Want(0)
	n.Run(t, "backup", backup).Want(0)
	rig.Eventually(t, "the messages are saved", func() bool {
		status := rig.GetJSON[bucket.Status](t, n, bucket.Path)
		return len(status.Streams) == 1 && status.Streams[0].State == bucket.Saved
	})
	n.Stop()
	for _, source := range []string{backup, url} {
		old := rig.Site{T: t, Node: harness.LastRelease.Start(t)}
		old.RunRelease(harness.LastRelease, "restore", source)
		rig.WantData(t, old.Node, "R3", "consume orders", "one\ntwo\n")
	}
}
