//go:build cases

package kafka

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// warnsOfGap runs a command, and checks whether it warns of what an offset gap does to Kafka's tools.
func warnsOfGap(t *testing.T, n *harness.Node, want bool, args ...string) {
	t.Helper()
	result := n.Run(t, args...)
	result.Want(0)
	if output := result.Text(); strings.Contains(output, "maxOffsetsPerTrigger") != want {
		t.Errorf("%s: want a warning: %t, got\n%s", strings.Join(args, " "), want, output)
	}
}

// A restore warns of its gap if the port is on, and the status names a reader that steps through it as Spark does.
func TestGap_ofARestore(t *testing.T) {
	n, c := start(t)
	c.create("orders", 1)
	c.store("orders", "a", "b")
	folder := t.TempDir()
	run(t, n, "backup "+folder)
	warnsOfGap(t, harness.Start(t), false, "restore", folder)
	warnsOfGap(t, n, false, "restore", folder, "--only", "orders-0", "--as", "dense", "--no-gap")
	warnsOfGap(t, n, true, "restore", folder, "--only", "orders-0", "--as", "copy", "--dry-run")
	warnsOfGap(t, n, true, "restore", folder, "--only", "orders-0", "--as", "copy")

	after := c.store("copy", "c")
	for _, from := range []int64{0, 1, 2, 500, 500, 500, after, 500, 400, 300} {
		c.want(0, fetch("copy", from))
	}
	if status := n.Run(t, "status", "-o", "json").Out; strings.Contains(status, "stalled_in_gap") {
		t.Errorf("a reader that retries and rewinds counts as stalled:\n%s", status)
	}
	for _, from := range []int64{1002, 2002, 3002} {
		c.want(0, fetch("copy", from))
	}
	rig.AwaitProblem(t, n, "stalled_in_gap")
	status := n.Run(t, "status").Out
	says(t, &status, c.LocalAddr().String())
}

func TestGap_ofAForcedPromotion(t *testing.T) {
	primary, c := start(t)
	standby := rig.Site{T: t, Node: harness.Start(t, harness.WithKafka)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	c.create("orders", 1)
	c.store("orders", "a", "b")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("orders-0", mirror.CaughtUp, 2)
	warnsOfGap(t, standby.Node, false, "mirror", "switch", "dr", "--dry-run")
	primary.Kill()
	warnsOfGap(t, standby.Node, false, "mirror", "promote", "dr", "--force", "--no-gap", "--dry-run")
	warnsOfGap(t, standby.Node, true, "mirror", "promote", "dr", "--force")
}

// A switch leaves no gap in a stream that stays, because it deletes a mirror whose source is deleted.
func TestGap_ofASwitch(t *testing.T) {
	primary, c := start(t)
	standby := rig.Site{T: t, Node: harness.Start(t, harness.WithKafka)}
	rig.Site{T: t, Node: primary}.Run("user add mover --tags administrator")
	run(t, primary, "stream create kept")
	run(t, primary, "stream create deleted")
	c.store("deleted", "a", "b")
	standby.Run("mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	standby.Await("deleted", mirror.CaughtUp, 2)
	run(t, primary, "stream delete deleted --now --yes")
	warnsOfGap(t, standby.Node, false, "mirror", "switch", "dr", "--dry-run")
	warnsOfGap(t, standby.Node, false, "mirror", "switch", "dr")
}

func TestGap_ofATakeOver(t *testing.T) {
	url := "file://" + t.TempDir()
	lost, c := start(t, "--bucket-url", url, "--bucket-interval", "1s")
	c.create("orders", 1)
	c.await(0, produce("orders", batch("a", "b"))) // the stream gets a new epoch if the uploads begin just now
	rig.Eventually(t, "the bucket has the records", func() bool {
		var status bucket.Status
		err := lost.Call("GET", bucket.Path, nil, &status)
		return err == nil && len(status.Streams) == 1 && status.Streams[0].State == bucket.Saved && status.Streams[0].Next == 2
	})
	lost.Stop()
	n := harness.Start(t, "--bucket-url", url, "--bucket-interval", "1s", harness.WithKafka)
	warnsOfGap(t, n, false, "restore", url, "--take-over", "--dry-run", "--no-gap")
	warnsOfGap(t, n, true, "restore", url, "--take-over", "--dry-run")
	warnsOfGap(t, n, true, "restore", url, "--take-over", "--yes")
}

func TestGap_ofARecovery(t *testing.T) {
	t.Parallel()
	cluster := harness.StartCluster(t, 5, harness.WithKafka, asGuest)
	c := dial(t, cluster.Nodes[0])
	c.create("orders", 1)
	c.store("orders", "a")
	harness.Must(t, cluster.AwaitFollowed("orders-0"))
	n := cluster.Leader("orders-0")
	for _, name := range describe(t, n, "orders-0").Replicas {
		if name != n.Name {
			cluster.Named(name).Kill()
		}
	}
	rig.Eventually(t, "the stream can be recovered", func() bool {
		return strings.Contains(n.Run(t, "stream", "recover", "orders-0", "--dry-run").Text(), "would continue")
	})
	warnsOfGap(t, n, false, "stream", "recover", "orders-0", "--dry-run", "--no-gap")
	warnsOfGap(t, n, true, "stream", "recover", "orders-0", "--dry-run")
	n.Kill()
	warnsOfGap(t, n, false, "cluster", "recover", "--data-dir", n.DataDir, "--dry-run", "--no-gap")
	warnsOfGap(t, n, true, "cluster", "recover", "--data-dir", n.DataDir, "--dry-run")
}
