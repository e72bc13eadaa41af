//go:build cases

package bucket

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// The commands of a replaced cluster name the way out. It can't become the primary again while it would refuse publishers.
func TestReplaced_takesMessagesOnlyAfterBucketOff(t *testing.T) {
	t.Parallel()
	old, s := replace(t)
	rig.AwaitProblem(t, old.Node, "cluster_replaced")
	old.Node.Run(t, "status").Want(8, "refuses publishers", "bucket off")
	old.Node.StartCommand(t, strings.NewReader("lost\n"), "publish", "orders").Finish().Want(4, "has taken over", "millrace status")

	standby := rig.Site{T: t, Node: old.Node}
	standby.Run(mirrorOf(s))
	standby.Await("orders", mirror.CaughtUp, s.Describe("orders").NextOffset)
	standby.Expect(7, "bucket off", "mirror switch dr")
	standby.Expect(7, "bucket off", "mirror promote dr --force")
	s.Publish("orders", 1)
	standby.Run("bucket off --yes")
	old.awaitSaved("orders") // the mirror gets a new leader when its uploads begin, and a switch needs one
	standby.Run("mirror switch dr --accept rights --accept retention")
	old.Node.StartCommand(t, strings.NewReader("kept\n"), "publish", "orders").Finish().Want(0)
}

// The takeover was a mistake, so the old cluster takes its folder back. Its successor is now the replaced one.
func TestReplaced_byTheClusterThatItHadReplaced(t *testing.T) {
	t.Parallel()
	old, successor := replace(t)
	successor.Node.Kill()
	rig.Eventually(t, "the old cluster takes its folder back", func() bool {
		return old.Node.Run(t, "bucket", "resume", "--accept", "take-over,loss", "--yes").Code == 0
	})
	old.create("later")
	old.fill("later", 1) // it waits for an upload, which needs a fresh lease
	successor.Restart(func() {})
	rig.AwaitProblem(t, successor.Node, "cluster_replaced")
	successor.Node.StartCommand(t, strings.NewReader("lost\n"), "publish", "orders").Finish().Want(4, "has taken over")
	successor.Node.Request("GET", "/readyz?for=balancer", nil).Want(t, 503)
	old.fill("later", 1)
}

// A rehearsal and a restore into a test cluster are no takeover, so production goes on.
func TestReplaced_notByADrill(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	production, _ := savedOrders(t, server.Config)
	test := saverOf(t, harness.Start(t), server.Config)
	test.restore(server.Config, "", "--take-over --dry-run").Want(0)
	test.restore(server.Config, "", "").Want(0)
	production.fill("orders", 1) // it waits for an upload, which needs a fresh lease
	production.Publish("orders", 1)
	production.run(0, "status")
}

// The upgrade stops no publisher of a cluster whose takeover the last release has recorded.
func TestReplaced_underTheLastReleaseGoesOn(t *testing.T) {
	t.Parallel()
	store := folderStore(t)
	old := saverOf(t, harness.LastRelease.Start(t, saverFlags(store)...), store)
	old.create("orders")
	old.fill("orders", 1)
	old.Node.Kill()
	startSaver(t, store).restore(store, "", takeOver).Want(0)
	old.Restart(func() {})
	rig.AwaitProblem(t, old.Node, "cluster_replaced")
	old.Node.Stop()
	old.Restart(old.Node.UseTested)
	old.Node.Run(t, "status").Want(8, "still takes messages")
	old.Publish("orders", 1)
	old.Node.Request("GET", "/readyz?for=balancer", nil).Want(t, 200)
}
