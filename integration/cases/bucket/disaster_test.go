//go:build cases

package bucket

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/restoring"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/cmd/millrace/cli/output"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/mirror"
	"github.com/millrace/millrace/segstore/chunk"
)

// restoreReport is what a restore prints as JSON.
type restoreReport struct {
	Streams []struct {
		Next int `json:"next_offset"`
	}
	Rewound []struct {
		Reference string
		Messages  int
	} `json:"consumers_rewound"`
	Lagging   []struct{ Name string }      `json:"lagging_streams"`
	Ahead     []struct{ Reference string } `json:"consumers_ahead"`
	Tiered    int                          `json:"tiered_streams"`
	Rehearsal string
}

func parse[T any](t *testing.T, text string) (value T) {
	t.Helper()
	harness.Must(t, json.Unmarshal([]byte(text), &value))
	return value
}

// savedOrders starts a node whose bucket has a part of orders, and a few later messages.
func savedOrders(t *testing.T, config objects.Config, flags ...string) (*saver, chunk.Incarnation) {
	s := startSaver(t, config, flags...)
	orders := s.create("orders")
	s.fill("orders", 1)
	s.Publish("orders", 3)
	s.storeOffset("orders", 7)
	return s, orders
}

// mirrorOf returns the command that makes a cluster the standby of s.
func mirrorOf(s *saver) string {
	rig.Site{T: s.T, Node: s.Node}.Run("user add mover --tags administrator")
	return "mirror create dr --all --replace --from-http=" + strings.Replace(s.Node.HTTP, "//", "//mover@", 1)
}

// One stream has lost its only replica, so nobody knows what it has taken since. That rewinds the consumer of another.
func TestDisaster_leaderlessStreamRewindsOthers(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	c := harness.StartCluster(t, 3, saverFlags(config)...)
	s := saverOf(t, c.Nodes[0], config)
	s.create("scratch", "initial-cluster-size", "1")
	dead := c.Leader("scratch")
	s = saverOf(t, c.Others(dead)[0], config)
	orders := s.create("orders")
	s.Publish("orders", 50)
	s.storeOffset("orders", 4)
	dead.Kill()
	s.awaitLeases(1)
	s.awaitSaved("orders")
	s.run(0, "tracking set orders billing 49 --yes")
	rig.Eventually(t, "a claim after the new offset's restore point", func() bool {
		point, _ := s.objectsOf(orders).LastRestorePoint()
		saved, err := saving.ReadRestorePoint(t.Context(), s.folder(), point, nil)
		return err == nil && saved.Offsets[0].Offset == 49
	})
	s.awaitLeases(3)
	for _, n := range c.Others(dead) {
		n.Kill()
	}

	back := startSaver(t, config)
	dry := back.restore(config, "", "--dry-run -o json")
	if r := parse[restoreReport](t, dry.Want(0)); fmt.Sprint(r.Rewound, r.Lagging, r.Ahead) != "[{billing 45}] [{scratch}] []" {
		t.Fatalf("R3: the dry run reports %+v", r)
	}
	dry.Want(0, "billing", "--no-rewind-for scratch")
	back.restore(config, "", "--no-rewind-for scrach").Want(3)
	back.killAt("finish", reading(config, "restore", "", takeOver+" --no-rewind-for scratch"))
	back.restore(config, "", takeOver).Want(2)
	if r := parse[restoreReport](t, back.restore(config, "", takeOver+" --no-rewind-for scratch -o json").Want(0)); fmt.Sprint(r.Rewound, r.Ahead) != "[] [{billing}]" {
		t.Errorf("the take-over reports %+v", r)
	}
	back.want("orders", 0, 50, 49)
}

// A recovery points to the bucket, and one command shows what each folder there has.
func TestDisaster_recoveryNamesTheBucket(t *testing.T) {
	t.Parallel()
	config, began := folderStore(t), instant(t)
	s, _ := savedOrders(t, config)
	url := config.URL + s.folderName()
	s.Node.Kill()
	dryRun := []string{"cluster", "recover", "--dry-run", "--data-dir", s.Node.DataDir}
	if first, _, _ := strings.Cut(harness.Run(t, dryRun...), "\n\n"); !strings.Contains(first, url+" --take-over") {
		t.Fatalf("the recovery begins with %q", first)
	}
	other := startSaver(t, config)
	other.create("other")
	other.awaitSaved("other")
	folders := parse[[]restoring.Summary](t, harness.Run(t, "bucket", "list", config.URL, "-o", "json"))
	f := folders[1]
	if f.URL != url || int(f.Streams[0].Next) != s.Next["orders"] || int64(f.Complete) < began || f.LastUpload < f.Complete || f.Bytes < saving.PartBytes/32 {
		t.Errorf("the folders are %+v", folders)
	}
	startSaver(t, config).restore(config, "", takeOver).Want(2, url, output.TimeCell(int64(f.Complete)).Text, output.Size(f.Bytes))
}

// replace lets a new cluster take over, while the old one has five messages that the bucket lacks. It returns when the
// old one runs again, and the new one has messages that are only in the bucket.
func replace(t *testing.T) (old, successor *saver) {
	server := objectstest.NewServer(t)
	old, _ = savedOrders(t, server.Config)
	saved := old.Next["orders"]
	server.Intercept(objectstest.Down)
	old.Publish("orders", 5)
	old.Node.Kill()
	server.Intercept(nil)
	successor = startSaver(t, server.Config, smallDisk...)
	successor.restore(server.Config, "", takeOver).Want(0)
	successor.Next["orders"] = saved
	for range 3 {
		successor.Units("orders", 5)
		rig.Eventually(t, "the eviction", func() bool { return successor.Describe("orders").Bytes.User <= keptBytesMax })
	}
	old.Restart(func() {})
	rig.Eventually(t, "the halt", func() bool { return rig.GetJSON[bucket.Status](t, old.Node, bucket.Path).Halt != "" })
	return old, successor
}

// The replaced cluster returns, and the operator does what it advises.
func TestDisaster_replacedClusterBecomesTheStandby(t *testing.T) {
	t.Parallel()
	old, s := replace(t)
	if at := rig.GetJSON[bucket.Status](t, old.Node, bucket.Path).ReplacedAt; at.IsZero() {
		t.Fatal("the old cluster does not know that it was replaced")
	}
	remedy := rig.AwaitProblem(t, old.Node, "cluster_replaced")
	if advice := old.Node.Run(t, "status").Text() + old.Node.Run(t, "bucket", "status").Text(); strings.Contains(advice, "bucket resume") {
		t.Errorf("the old cluster advises a resume:\n%s", advice)
	}
	s.run(0, "status")
	rig.Site{T: t, Node: s.Node}.Expect(7, "has replaced it", mirrorOf(old)) // the wrong way round

	standby, failBack := rig.Site{T: t, Node: old.Node}, mirrorOf(s)
	remedy.Names(failBack)
	fork := old.Next["orders"] - 5
	standby.Expect(0, fmt.Sprint("offset ", fork), failBack)
	remedy.Run("bucket off --yes", "")
	remedy.Ends()
	wantLines(t, old.run(0, fmt.Sprint("consume orders.before-failback --offset ", fork)), 5)
	s.Publish("orders", 1)
	standby.Await("orders", mirror.CaughtUp, s.Describe("orders").NextOffset)
	old.awaitSaved("orders")
	for _, site := range []*saver{s, old} {
		wantLines(t, site.run(0, "consume orders"), s.Next["orders"])
		site.run(0, "bucket verify --read")
	}
}

// A standby's bucket is taken over. The standby returns, and its mirror has messages that the bucket lacked.
func TestDisaster_replacedStandbyKeepsItsLastMessages(t *testing.T) {
	t.Parallel()
	primary, _ := savedOrders(t, folderStore(t))
	server := objectstest.NewServer(t)
	old := startSaver(t, server.Config)
	standby := rig.Site{T: t, Node: old.Node}
	standby.Run(mirrorOf(primary))
	standby.Await("orders", mirror.CaughtUp, primary.Describe("orders").NextOffset)
	fork := primary.Next["orders"]
	old.Next["orders"] = fork
	old.awaitSaved("orders")
	old.awaitManifest(1, `"mover"`)
	server.Intercept(objectstest.Down)
	primary.Publish("orders", 5)
	standby.Await("orders", mirror.CaughtUp, primary.Describe("orders").NextOffset)
	primary.Node.Kill()
	old.Node.Kill()
	server.Intercept(nil)

	s := startSaver(t, server.Config)
	s.restore(server.Config, "", takeOver).Want(0)
	old.Restart(func() {})
	standby.Node = old.Node
	standby.Run("mirror delete dr")
	standby.Expect(0, fmt.Sprint("offset ", fork), "mirror create back --all --replace --from-http="+strings.Replace(s.Node.HTTP, "//", "//mover@", 1))
	wantLines(t, old.run(0, fmt.Sprint("consume orders.before-failback --offset ", fork)), 5)
	s.Publish("orders", 1)
	standby.Await("orders", mirror.CaughtUp, s.Describe("orders").NextOffset)
}

// The replaced cluster resumes while its successor is down, which needs force. The successor gets its messages back.
func TestDisaster_forcedResumeIsUndone(t *testing.T) {
	t.Parallel()
	old, s := replace(t)
	s.Node.Stop()
	old.run(7, "bucket resume --yes")
	old.Node.Request("POST", bucket.Path+"/resume", bucket.Resume{}).Want(t, http.StatusPreconditionFailed)
	rig.Eventually(t, "a forced resume, once the claims are quiet", func() bool { return old.Node.Run(t, "bucket", "resume", "--yes", "--force").Code == 0 })
	old.fill("orders", 1)
	old.Node.Kill()

	s.Restart(func() {})
	rig.AwaitProblem(t, s.Node, "cluster_replaced")
	before := s.keys("")
	rig.Eventually(t, "the claims are quiet", func() bool {
		return s.Node.Run(t, "bucket", "resume", "--dry-run", "--accept", "take-over").Code == 0
	})
	if !slices.Equal(s.keys(""), before) {
		t.Error("the dry run has changed the bucket")
	}
	s.run(7, "bucket resume --yes")
	s.run(0, "bucket resume --yes --accept take-over")
	wantLines(t, s.run(0, "consume orders"), s.Next["orders"])
	s.awaitSaved("orders")
	s.run(0, "bucket verify --read")
}

// A part in aside/ returns even after its loss was accepted, but one from another log does not.
func TestDisaster_resumeLooksAside(t *testing.T) {
	t.Parallel()
	s := startSaver(t, folderStore(t), smallDisk...)
	orders := s.create("orders")
	s.fill("orders", 3)
	s.awaitHistory(s.Node, "orders")
	part := s.objectsOf(orders).Parts[0]
	data, foreign := s.download(part.Key()), part
	foreign.Digest++
	harness.Must(t, s.folder().Delete(t.Context(), part.Key()))
	s.run(8, "bucket resume --yes")
	s.awaitLeases(1)
	harness.Must(t, s.folder().Put(t.Context(), layout.AsidePrefix+foreign.Key(), data))
	s.run(8, "bucket resume --yes")
	s.run(0, "bucket resume --yes --accept-loss")
	s.awaitSaved("orders")
	harness.Must(t, s.folder().Put(t.Context(), layout.AsidePrefix+part.Key(), data))
	s.run(0, "bucket resume --yes")
	wantLines(t, s.run(0, "consume orders"), s.Next["orders"])
}

// No message follows an accepted loss. Readers end before it, and their copies don't reuse its offsets.
func TestDisaster_newestPartIsLost(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old := startSaver(t, config)
	orders := old.create("orders", "initial-cluster-size", "1")
	for range 2 {
		old.Node.Publish(t, "orders", bytes.Repeat([]byte("x"), saving.PartBytes/32))
		old.Next["orders"]++
		old.awaitSaved("orders")
	}
	folder, lost := old.folder(), old.objectsOf(orders).Parts[1]
	old.Node.Kill()
	harness.Must(t, folder.Delete(t.Context(), lost.Key()))
	c := harness.StartCluster(t, 3, saverFlags(config)...)
	s := saverOf(t, c.Nodes[0], config)
	s.restore(config, "", takeOver+" --no-gap").Want(8)
	s.run(0, "bucket resume --yes --accept-loss")
	wantLines(t, s.run(0, "consume orders --timeout 5s"), 1)
	for _, n := range c.Nodes { // only one has a replica
		wantLines(t, n.Run(t, "consume", "orders", "--last", "1").Want(0), 1)
	}

	standby := rig.Site{T: t, Node: harness.Start(t)}
	standby.Run(mirrorOf(s))
	standby.Await("orders", mirror.CaughtUp, 1)
	backups := t.TempDir()
	s.run(8, "backup "+backups)
	s.run(8, "restore --no-gap --only orders --as copy "+backups)
	s.Publish("copy", 1)
	if next := s.Describe("copy").NextOffset; next != 3 {
		t.Errorf("R3: the copy ends at %d", next)
	}
	s.Publish("orders", 1)
	standby.Await("orders", mirror.CaughtUp, 3)
}

// --last counts back from the last message that is left, across a loss that is wide enough for its bisection.
func TestDisaster_lastMessagesBeforeALoss(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old := startSaver(t, config)
	orders := old.create("orders")
	for range 2 {
		messages := append(slices.Repeat([][]byte{[]byte("x")}, 3000), bytes.Repeat([]byte("x"), saving.PartBytes/32))
		old.Node.Publish(t, "orders", messages...)
		old.Next["orders"] += 3001
		old.awaitSaved("orders")
	}
	folder, lost := old.folder(), old.objectsOf(orders).Parts[1]
	old.Node.Kill()
	harness.Must(t, folder.Delete(t.Context(), lost.Key()))
	s := saverOf(t, harness.Start(t, saverFlags(config)...), config)
	s.restore(config, "", takeOver).Want(8)
	s.run(6, "consume orders --last 1 --timeout 1s")
	s.run(0, "bucket resume --yes --accept-loss")
	wantLines(t, s.run(0, "consume orders --last 3"), 3)
}

// The guide's test of a backup fails for an incomplete one, although all its streams exist.
func TestDisaster_checkOfAnIncompleteBackup(t *testing.T) {
	t.Parallel()
	s, backups := startSaver(t, folderStore(t), smallDisk...), t.TempDir()
	orders := s.create("orders")
	s.fill("orders", 3)
	s.awaitHistory(s.Node, "orders")
	harness.Must(t, s.folder().Delete(t.Context(), s.objectsOf(orders).Parts[0].Key()))
	s.run(0, "bucket resume --yes --accept-loss")
	s.run(8, "backup "+backups)
	s.run(8, "restore --dry-run --skip-existing "+backups)
}

// A take-over is rehearsed against production itself, and against a node without a bucket.
func TestDisaster_rehearsal(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s, _ := savedOrders(t, server.Config)
	const region = "eu-north-7" // tells the command's requests from the node's
	var reads atomic.Int64
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if strings.Contains(r.Header.Get("Authorization"), region) {
			reads.Add(1)
			if r.Method != http.MethodGet {
				t.Errorf("the rehearsal sends %s %s", r.Method, r.URL)
			}
		}
		store.ServeHTTP(w, r)
	})
	for _, at := range []*saver{s, saverOf(t, harness.Start(t), server.Config)} {
		r := parse[restoreReport](t, at.restore(server.Config, "", "--take-over --dry-run -o json --bucket-region "+region).Want(0))
		if r.Rehearsal == "" || r.Streams[0].Next != s.Next["orders"] || reads.Load() == 0 {
			t.Errorf("R3: after %d requests, the rehearsal reports %+v", reads.Load(), r)
		}
	}
	s.run(0, "bucket status")
}

// The new cluster gets the printed URL of the old one's folder as its bucket.url.
func TestDisaster_folderAsBucketURL(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old, _ := savedOrders(t, config)
	inside := objects.Config{URL: config.URL + old.folderName()}
	old.Node.Kill()
	before := old.keys("")
	s := startSaver(t, inside)
	s.run(8, "bucket check")
	rig.AwaitProblem(t, s.Node, "bucket_failing")
	s.restore(inside, "", takeOver).Want(3, "set it to "+config.URL)
	if after := old.keys(""); !slices.Equal(after, before) {
		t.Errorf("the folder has changed to %q", after)
	}
	s.Node.AddArgs("--bucket-url", config.URL)
	s.Restart(s.Node.Kill)
	s.restore(inside, "", takeOver).Want(0)
}

// A take-over says that the bucket is no longer just a backup, and how to resend lost messages.
func TestDisaster_adviceOfATakeOver(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	savedOrders(t, config)
	printed := startSaver(t, config).restore(config, "", "--take-over --dry-run -o json")
	if r := parse[restoreReport](t, printed.Want(0)); r.Tiered != 1 {
		t.Errorf("the take-over reports %+v", r)
	}
	printed.Want(0, output.ResendFirst)
}

func TestDisaster_backupWhileTheBucketIsDown(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := startSaver(t, server.Config, smallDisk...)
	s.create("orders")
	s.fill("orders", 3)
	s.awaitHistory(s.Node, "orders")
	server.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { w.WriteHeader(http.StatusForbidden) })
	s.Node.Publish(t, "orders", []byte("never uploaded"))
	backups := t.TempDir()
	s.run(8, "backup --timeout 2s "+backups)
	fresh := harness.Start(t)
	fresh.Run(t, "restore", backups).Want(8)
	fresh.Run(t, "consume", "orders", "--last", "1").WantData("R3", "never uploaded")
}
