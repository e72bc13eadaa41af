//go:build cases

package backups

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/admin"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func (o operator) publish(stream string, messages int) {
	o.t.Helper()
	o.StartCommand(o.t, strings.NewReader(strings.Repeat("message\n", messages)), "publish", stream).Finish().Want(0)
}

// countFrom returns how many messages a consumer gets that has kept its own offset.
func (o operator) countFrom(stream string, offset uint64) int {
	o.t.Helper()
	return strings.Count(o.Run(o.t, "consume", stream, "--offset", fmt.Sprint(offset)).Want(0), "\n")
}

// startPipeline creates two streams of ten messages. The consumer "worker" has read half of the first.
func (o operator) startPipeline() {
	o.t.Helper()
	for _, stream := range []string{"orders", "invoices"} {
		o.run("stream create", stream)
		o.publish(stream, 10)
	}
	o.run("tracking set orders worker 4")
}

// rewindWorker checks that a report names only that consumer, and follows its advice.
func (o operator) rewindWorker(r report) {
	o.t.Helper()
	if len(r.Ahead) != 1 || r.Ahead[0].Stream != "orders" || r.Ahead[0].Reference != "worker" {
		o.t.Fatalf("the consumers that may be ahead are %+v", r.Ahead)
	}
	o.run(strings.TrimPrefix(r.Ahead[0].Rewind, "millrace "))
	o.expect(0, "unstored", "tracking list orders -o json")
}

// A consumer has read beyond the backup. It gets every new message, also after a second restore of that backup.
func TestRestore_reusesNoOffset(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.run("stream create orders")
	o.publish("orders", 10)
	o.run("backup", folder)
	o.publish("orders", 5)
	for range 2 {
		position := o.describe("orders").NextOffset
		o.run("stream delete orders --now --yes")
		o.run("restore", folder)
		o.publish("orders", 8)
		same(t, "V10: new messages", o.countFrom("orders", position), 8)
		again := o.report("restore", folder).Streams[0]
		same(t, "R3: the gap in the report", []uint64{again.Next, again.ContinuesAt}, []uint64{10, o.describe("orders").NextOffset - 8})
	}
	o.expect(0, "follow an offset gap", "restore --only orders --as copy", folder)
	o.run("restore --only orders --as dense --no-gap", folder)
	files, _ := filepath.Glob(filepath.Join(newestIn(t, folder), "*.stream"))
	o.run("stream import", files[0], "imported")
	for _, stream := range []string{"dense", "imported"} {
		o.publish(stream, 1)
		same(t, "R3: the end of "+stream, o.describe(stream).NextOffset, 11)
	}
}

// Workers go on after the backup has saved their results, and before it gets to their input.
func TestBackup_savesNoOffsetAheadOfOtherStreams(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.startPipeline()
	for _, stream := range []string{"a", "b", "c"} { // with invoices, these occupy all parallel exports
		o.run("stream create", stream)
		o.publish(stream, 1)
	}
	reached, worked := make(chan struct{}), make(chan struct{})
	backup := start(t, o.proxy("chunks", func(nth int) {
		if nth == 4 {
			close(reached)
		}
		select {
		case <-worked:
		case <-t.Context().Done():
		}
	}), "backup", folder)
	select {
	case <-reached:
	case <-backup.Exited():
		t.Fatalf("the backup has ended: %s", backup.Err())
	}
	o.publish("invoices", 5)
	o.run("tracking set orders worker 9 --yes")
	o.run("tracking set orders newcomer 9")
	close(worked)
	backup.Finish().Want(0)

	o.Node = harness.Start(t)
	same(t, "consumers ahead", len(o.report("restore", folder).Ahead), 0)
	same(t, "R3: invoices", o.describe("invoices").Messages, 10)
	same(t, "V13: the worker's offset", o.storedOffset("orders", "worker"), 4)
	o.expect(0, "unstored", "tracking list orders -o json")
}

// Where a restore has no safe offset, it names the consumer, and its advice works.
func TestRestore_namesConsumersAhead(t *testing.T) {
	t.Parallel()
	o, whole, partial, old := operator{t, harness.Start(t)}, t.TempDir(), t.TempDir(), t.TempDir()
	o.startPipeline()
	o.run("backup", whole)
	o.run("backup --skip-stream invoices", partial)
	// Backups of release 0.4 lack the mark.
	file, err := os.OpenFile(filepath.Join(o.report("backup", old).Backup, "MANIFEST"), os.O_RDWR|os.O_APPEND, 0)
	harness.Must(t, err)
	defer file.Close()
	manifest, err := archive.ReadManifest(file)
	harness.Must(t, err)
	for i := range manifest.Streams {
		manifest.Streams[i].Aligned = false
	}
	harness.Must(t, file.Truncate(0))
	harness.Must(t, manifest.Write(file))

	o.run("stream delete invoices --now --yes")
	o.rewindWorker(o.report("restore --only invoices", whole))
	for _, line := range []string{old, fmt.Sprint(whole, " --until @", time.Now().UnixMilli()), partial} {
		o.run("stream delete invoices --now --yes")
		o.run("stream delete orders --now --yes")
		o.expect(0, "stop running consumers", "restore --dry-run "+line)
		o.rewindWorker(o.report("restore " + line))
	}
}

func TestRestore_namesConsumersOfNewerStreams(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.run("stream create invoices")
	o.run("backup", folder)
	o.run("stream delete invoices --now --yes")
	o.run("stream create orders")
	o.publish("orders", 10)
	o.run("tracking set orders worker 4")
	o.rewindWorker(o.report("restore --only invoices", folder))
}

// A restore warns of the consumers that it can't protect. A copy concerns none.
func TestRestore_advisesOnConsumers(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.startPipeline()
	o.run("tracking set orders rewound first")
	o.run("backup", folder)
	copying := start(t, o.HTTP, "restore --only orders --as copy", folder)
	copying.Finish().Want(0)
	same(t, "advice for a copy", strings.Contains(copying.Err(), "consumer"), false)
	o.Node = harness.Start(t)
	for _, advice := range []string{"start consumers before the publishers", "under another name", `at next: "rewound" of "orders"`} {
		o.expect(0, advice, "restore --dry-run", folder)
	}
}

// A stream is saved when it begins after an offset gap, and its consumer is before the gap.
func TestRestore_countsNoGapAsExpired(t *testing.T) {
	t.Parallel()
	o := operator{t, harness.Start(t)}
	o.startPipeline()
	restore := func() {
		folder := t.TempDir()
		o.run("backup", folder)
		o.run("stream delete orders --now --yes")
		o.run("restore --only orders", folder)
	}
	restore()
	o.publish("orders", 3)
	o.run("stream trim orders --all --yes")
	restore()
	r := rig.GetJSON[admin.TrackingEntry](t, o.Node, "/api/v1/streams/%2F/orders/tracking/worker")
	same(t, "expired messages, now and in total", []uint64{r.Expired, r.ExpiredTotal}, []uint64{8, 8})
}

// The last node lacks five invoices that a consumer has read.
func TestRecover_reusesNoOffset(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o, lost := operator{t, c.Nodes[0]}, operator{t, c.Nodes[1]}
	harness.Must(t, o.connect().Create(t.Context(), "sole", map[string]string{"initial-cluster-size": "1", "queue-leader-locator": "client-local"}))
	o.publish("sole", 3)
	o.startPipeline()
	harness.Must(t, c.AwaitLevel("orders"))
	harness.Must(t, c.AwaitLevel("invoices"))
	o.Kill()
	c.Leader("invoices")
	lost.publish("invoices", 5)
	for _, n := range c.Others(o.Node) {
		n.Kill()
	}
	line := "cluster recover --i-understand-data-loss --data-dir " + o.DataDir
	o.run(line) // it may be repeated
	recovered := o.report(line)
	declined := start(t, o.HTTP, line, "--no-gap", "--dry-run").Finish()
	o.Restart()
	for _, stream := range []string{"invoices", "orders", "sole"} {
		o.publish(stream, 8)
	}
	same(t, "V10: new invoices", o.countFrom("invoices", 15), 8)
	same(t, "R3: the end of a complete stream", o.describe("sole").NextOffset, 11)
	same(t, "streams", len(recovered.Streams), 3)
	for _, s := range recovered.Streams {
		now := o.describe(s.Stream)
		same(t, "R3: the gap of "+s.Stream, []uint64{s.Next, s.ContinuesAt}, []uint64{now.Messages - 8, now.NextOffset - 8})
	}
	declined.Want(0, "messages from offset 10 on may be lost\n")
	declined.Want(0, "start it before the publishers")
	o.rewindWorker(recovered)
}
