//go:build cases

package backups

// The seeds of integration/whole check the cutoff under load. These tests hold a backup at one call, and restore it.

import (
	"strings"
	"testing"

	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
)

// holdAfterCutoff starts a backup, and holds it before it reads the catalog again.
func (o operator) holdAfterCutoff(folder string, flags ...string) (backup *harness.Command, release func()) {
	o.t.Helper()
	return o.holdAt("catalog", 2, "backup "+folder, flags...)
}

// wantRestored restores a folder into a new cluster. The stream orders must have the first messages of fill, and their sequence.
func wantRestored(t *testing.T, code int, folder string, messages uint64) operator {
	t.Helper()
	o := operator{t, harness.Start(t)}
	o.expect(code, "restored", "restore", folder)
	same(t, "R9: the messages", o.describe("orders").Messages, messages)
	same(t, "R9: the publisher's sequence", o.sequence("orders"), messages)
	return o
}

func TestBackup_endsAtItsCutoff(t *testing.T) {
	t.Parallel()
	for name, node := range map[string]func(testing.TB, ...string) *harness.Node{"tested": harness.Start, "previous": harness.LastRelease.Start} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o, folder := operator{t, node(t)}, t.TempDir()
			o.run("stream create orders")
			o.fill("orders", 2, 10)
			o.run("tracking set orders worker 0")
			backup, release := o.holdAfterCutoff(folder)
			o.fill("orders", 2, 10)
			o.run("tracking set orders worker 3 --yes")
			o.run("stream create newer")
			o.publish("newer", 1)
			release()
			backup.Finish().Want(0)

			restored := wantRestored(t, 0, folder, 2)
			same(t, "R9: the worker's offset", restored.storedOffset("orders", "worker"), 0)
			same(t, "R9: the messages of a newer stream", restored.describe("newer").Messages, 0)
		})
	}
}

func TestBackup_cutsASurvivingCopy(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o, folder := operator{t, c.Nodes[0]}, t.TempDir()
	o.run("stream create orders")
	o.fill("orders", 2, 10)
	backup, release := o.holdAfterCutoff(folder, "--timeout", "2s")
	o.fill("orders", 2, 10)
	harness.Must(t, c.AwaitLevel("orders"))
	for _, n := range c.Others(o.Node) {
		n.Kill()
	}
	release()
	backup.Finish().Want(8, "without a quorum")
	wantRestored(t, 8, folder, 2)
}

func TestBackup_beginsAgainForAStreamThatReturns(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o, away, folder := operator{t, c.Nodes[0]}, operator{t, c.Nodes[1]}, t.TempDir()
	harness.Must(t, away.connect().Create(t.Context(), "sole", map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}))
	o.run("stream create orders")
	away.Kill()
	c.Leader("orders")
	backup, release := o.holdAfterCutoff(folder, "--timeout", "5s")
	away.Restart()
	c.Leader("sole")
	o.fill("orders", 2, 10)
	away.publish("sole", 1)
	release()
	backup.Finish().Want(0, `"sole" in "/" could not be read when the backup began`)
	same(t, "R9: the later message", wantRestored(t, 0, folder, 2).describe("sole").Messages, 1)
}

// The worker's result is after the cutoff, and retention takes its input before that is copied.
func TestBackup_beginsAgainIfRetentionOvertakesAConsumer(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.run("stream create work --segment-bytes 65536 --max-bytes 100000")
	o.run("stream create orders")
	o.fill("work", 2, 10)
	o.run("tracking set work worker 0")
	backup, release := o.holdAfterCutoff(folder)
	o.fill("work", 20, 30_000)
	o.fill("orders", 2, 10)
	o.run("tracking set work worker next --yes")
	rig.Eventually(t, "retention deletes the input", func() bool {
		o.run("stream retention work --run")
		return o.describe("work").FirstOffset > 2
	})
	release()
	backup.Finish().Want(0, `that "worker" has just processed are deleted`)
	wantRestored(t, 0, folder, 2)
}

func TestBackup_ofAStandbyCutsOnlyItsOwnStreams(t *testing.T) {
	t.Parallel()
	primary, standby, folder := operator{t, harness.Start(t)}, operator{t, harness.Start(t)}, t.TempDir()
	site := rig.Site{T: t, Node: standby.Node}
	standby.run("stream create orders")
	standby.fill("orders", 2, 10)
	primary.run("stream create mirrored")
	primary.run("user add mover --tags administrator")
	standby.run("MILLRACE_FROM_PASSWORD=secret mirror create dr --all --from-http", strings.Replace(primary.HTTP, "//", "//mover@", 1))
	backup, release := standby.holdAfterCutoff(folder)
	standby.fill("orders", 2, 10)
	primary.publish("mirrored", 3)
	site.Await("mirrored", mirror.CaughtUp, 3)
	release()
	backup.Finish().Want(0)
	same(t, "R3: the mirror's messages", wantRestored(t, 0, folder, 2).describe("mirrored").Messages, 3)
}
