//go:build cases

package bucket

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

const takeOver = "--take-over --yes"

// A new cluster continues a lost one's folder, and is then replaced in the same way. The store fails 5 % of the requests.
func TestTakeOver(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	takesOver(t, testStore{Config: server.Config, server: server})
}

func takesOver(t *testing.T, store testStore) {
	old := startSaver(t, store.Config, smallDisk...)
	orders := old.create("orders")
	old.create("idle")
	old.run(0, "vhost add shop")
	old.fill("orders", 2)
	old.Publish("orders", 3)
	old.storeOffset("orders", 7)
	folder, saved := old.folderName(), old.Next["orders"]

	s := startSaver(t, store.Config, smallDisk...)
	for _, flags := range []string{"--only orders", "--as other", "--until @2026-03-01T12:00:00Z", "--skip-damaged"} {
		s.restore(store.Config, "", takeOver+" "+flags).Want(2, "the whole folder")
	}
	s.restore(store.Config, "", "--take-over").Want(2, "Stop the old cluster", "--yes")
	s.restore(store.Config, "", "--take-over --dry-run").Want(0, "would take over 2 streams")
	s.restore(store.Config, "", takeOver).Want(7, "another cluster still writes")
	old.run(0, "bucket status")
	old.Node.Kill()
	s.create("early")
	s.Publish("early", 1)
	s.restore(store.Config, "", takeOver).Want(7, "without streams", "early", "try:", "millrace stream delete")
	s.run(0, "stream delete early --now --yes")

	store.intercept(objectstest.FailPercent(5, 1))
	s.restore(store.Config, "", takeOver+" --no-gap").WantData("R3", fmt.Sprintf("took over 2 streams, %d messages", saved))
	s.restore(store.Config, "", takeOver).Want(0, "nothing is left to do")
	s.run(0, "vhost list", "shop")
	s.want("orders", 0, saved, 7)
	if f := s.Describe("orders"); f.Incarnation != orders.String() || f.Bytes.User > saving.PartBytes/32 || s.folderName() != folder {
		t.Errorf("the stream is a copy: %+v", f)
	}
	s.fill("orders", 1)
	s.wantSaved("orders", orders)
	s.run(0, "bucket verify --read")
	old.Node.Restart()
	rig.AwaitProblem(t, old.Node, "cluster_replaced")
	s.storeOffset("orders", 9)
	s.Node.Kill()

	third := startSaver(t, store.Config, smallDisk...)
	third.restore(store.Config, folder, takeOver).Want(0, "offset gap")
	third.want("orders", 0, s.Next["orders"], 9)
	third.wantWhole(third.Node, "orders", 0)
	third.Read("orders", wire.OffsetSpec{Type: wire.OffsetLast})
	third.Publish("orders", 2)
	wantLines(t, third.run(0, "consume orders --offset 100000"), 2)
	third.awaitSaved("orders")
	third.run(0, "bucket verify --read")

	copied := saverOf(t, harness.Start(t), store.Config)
	copied.restore(store.Config, folder, takeOver).Want(3, "bucket.url")
	copied.restore(store.Config, folder, "").WantData("R3", fmt.Sprintf("restored 2 streams, %d messages", third.Next["orders"]))
}

// The old cluster dies among its uploads. The take-over is killed at each step, and its node once. Sweeps would be
// due all the time.
func TestTakeOver_interrupted(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	config := server.Config
	old := startSaver(t, config)
	orders := old.create("orders")
	old.resend("orders", 10)
	old.storeOffset("orders", 7)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, layout.RestorePointsOf(orders)) {
			objectstest.Down(w, r, nil)
		} else {
			store.ServeHTTP(w, r)
		}
	})
	var parts []layout.Part
	for len(parts) < 3 {
		old.resend("orders", old.Next["orders"]+5*rig.UnitMessages)
		rig.Eventually(t, "another part", func() bool { return len(old.objectsOf(orders).Parts) > len(parts) })
		parts = old.objectsOf(orders).Parts
	}
	folder, name := old.folder(), old.folderName()
	old.Node.Kill()
	server.Intercept(nil)
	harness.Must(t, folder.Delete(t.Context(), parts[1].Key()))
	saved := int(parts[0].Next)

	s := startSaver(t, config, "--bucket-keep-deleted", "1s", "--bucket-interval", "200ms")
	data := func() []string {
		return slices.DeleteFunc(s.keys(name[1:]), func(key string) bool { return strings.Contains(key, layout.LeasesPrefix) })
	}
	before, command := data(), reading(config, "restore", "", takeOver+" --no-gap")
	s.killAt("begin", command)
	s.run(8, "bucket status", "take-over has not finished")
	s.run(7, "bucket resume --yes", "take-over has not finished")
	s.restore(config, "", "").Want(7, "take-over has not finished")
	s.awaitLeases(12)
	s.killAt("chunks", command)
	s.Restart(s.Node.Kill)
	s.run(7, "stream delete orders --yes", "take-over has not finished")
	s.killAt("finish-take-over", command)
	needed := bucket.FinishTakeOver{Leftovers: []string{parts[0].Key()}}
	needed.Cluster = name[1:]
	s.Node.Request("POST", bucket.FinishTakeOverPath, needed).Want(t, http.StatusBadRequest)
	s.awaitLeases(2)
	if after := data(); !slices.Equal(after, before) {
		t.Errorf("an unfinished take-over has changed the folder from\n%q to\n%q", before, after)
	}

	s.Node.Run(t, command...).Want(8, fmt.Sprint("it ends before offset ", saved), "/aside")
	s.want("orders", 0, saved, 7)
	s.resend("orders", saved+1) // the part after the restore point has raised the sequence
	s.want("orders", 0, saved+1, 7)
	s.awaitSaved("orders")
	rig.Eventually(t, "a sweep", func() bool { return len(s.objectsOf(orders).RestorePoints) == 1 })
	s.wantSaved("orders", orders)
	s.run(0, "bucket verify --read")
}

// The bucket of every release can be taken over. Its messages are older than max-age, and get a restore's grace.
func TestTakeOver_bucketsOfAllReleases(t *testing.T) {
	t.Parallel()
	for _, release := range harness.Releases[slices.Index(harness.Releases, harness.Release04):] {
		_, store, folders := prepareReleased(t)
		runTar(t, folders, "-xzf", releasedArchive(release), "--no-same-owner")
		s := startSaver(t, store, append([]string{harness.WithKafka}, smallDisk...)...)
		s.run(0, "policy set short ^orders --max-age 10m")
		s.restore(store, "", takeOver).Want(7, "shorter retention")
		took := "took over 1 stream"
		switch {
		case release.Since(harness.Release010):
			took = "took over 6 streams"
		case release.Since(harness.Release09):
			took = "took over 3 streams"
		}
		s.restore(store, "", takeOver+" --no-gap --shorten-retention").Want(0, took)
		rig.WantData(t, s.Node, "V13", "tracking list orders", "billing")
		s.storeOffset("orders", releasedOffset) // the recorded one may be newer than the last lease, and is then rewound
		s.wantReleased(release)
		s.fill("orders", 1)
		s.run(0, "bucket verify --read")
	}
}

// A restore into a cluster with small disks does not read its messages back from that cluster's bucket, even if it is repeated.
func TestRestore_downloadsNoUpload(t *testing.T) {
	t.Parallel()
	const messages = 24
	config, server := folderStore(t), objectstest.NewServer(t)
	s := startSaver(t, config)
	s.create("orders")
	s.Node.Publish(t, "orders", harness.Messages(messages, func(int) []byte { return make([]byte, 512<<10) })...)
	s.Next["orders"] = messages
	s.awaitSaved("orders")
	s.Node.Kill()

	var downloads atomic.Int64
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		store.ServeHTTP(w, r)
		provesUpload := w.Header().Get("Content-Length") == "64"
		if r.Method == http.MethodGet && strings.Contains(r.URL.Path, layout.PartsPrefix) && !provesUpload {
			downloads.Add(1)
		}
	})
	target := startSaver(t, server.Config, "--bucket-local-max-bytes", "4MiB")
	target.awaitManifest(0)
	target.killAt("finish", reading(config, "restore", "", ""))
	target.awaitSomeHistory("orders")
	target.restore(config, "", "").WantData("R3", "restored 1 stream, 24 messages")
	target.restore(config, "", "").Want(0, "had been restored before")
	if n := downloads.Load(); n > 0 {
		t.Errorf("the restore has caused %d downloads of its own parts", n)
	}
}

// The new cluster has declared its streams already. The take-over deletes them if they are empty, and only once
// nothing else stands in its way.
func TestTakeOver_besideEmptyStreams(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old := startSaver(t, config)
	old.create("orders")
	old.run(0, "super create sales --partitions 2")
	old.fill("orders", 1)
	old.storeOffset("orders", 7)
	old.awaitSaved("sales-1")
	folder := old.folderName()

	s := startSaver(t, config)
	declared := s.create("orders")
	s.create("extra")
	s.run(0, "super create sales --partitions 2")
	s.restore(config, folder, "--take-over --dry-run").Want(0, "would take over 3 streams", "4 empty streams", `no stream "extra"`)
	s.restore(config, "", takeOver).Want(7, "another cluster still writes")
	old.Node.Kill()
	_, err := s.Conn.DeclarePublisher(s.Context(), client.PublisherConfig{Stream: "extra"})
	harness.Must(t, err)
	s.restore(config, "", takeOver).Want(7, `"extra" in "/" has a publisher`)
	if s.Describe("orders").Incarnation != declared.String() {
		t.Error("a refused take-over has replaced a stream")
	}
	s.Restart(func() { s.Node.Stop() })
	s.awaitSaved("extra")
	s.restore(config, "", takeOver+" --no-gap").Want(0, "deleted 4 empty streams", "took over 3 streams")
	s.want("orders", 0, old.Next["orders"], 7)
	s.run(0, "super describe sales", "sales-1")
	s.run(0, "bucket verify --read")
}

// The bucket has more streams than the new cluster's quota allows. The dry run says so, and the refusal deletes no stream.
// The empty streams don't count, because they go first.
func TestTakeOver_quotaBesideEmptyStreams(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old := startSaver(t, config)
	for _, name := range []string{"orders", "refunds", "returns"} {
		old.create(name)
		old.awaitSaved(name)
	}
	lost := old.folderName()
	old.Node.Kill()

	s := startSaver(t, config)
	s.create("orders")
	s.create("extra")
	s.run(0, "vhost limit set / --max-queues 2")
	s.restore(config, lost, "--take-over --dry-run").Want(7, "max-queues")
	s.restore(config, lost, takeOver).Want(7, "max-queues")
	s.run(0, "stream describe extra")
	s.run(0, "vhost limit set / --max-queues 3")
	s.restore(config, lost, takeOver).Want(0, "took over 3 streams")
}

// A policy of the new cluster would shorten the retention. The dry run says so, and the refusal deletes no stream.
func TestTakeOver_shorterPolicyBesideEmptyStreams(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s, lost, _ := startBesideLost(t, config)
	s.run(0, "policy set short ^orders --max-age 10m --yes")
	s.restore(config, lost, "--take-over --dry-run").Want(7, "shorter retention")
	s.restore(config, lost, takeOver).Want(7, "shorter retention")
	s.run(0, "stream describe orders")
	s.restore(config, lost, "--take-over --dry-run --shorten-retention").Want(0, "would take over 1 stream")
}

// The bucket's own policy would shorten the retention of an empty stream, which is no obstacle, because that goes first.
func TestTakeOver_savedPolicyBesideEmptyStreams(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	old := startSaver(t, config)
	old.run(0, "policy set week ^orders --max-age 7D")
	old.run(0, "policy set rest . --max-age 1h --priority -1")
	old.create("orders")
	old.Publish("orders", 10)
	old.awaitSaved("orders")
	old.awaitManifest(1, `"week"`, `"rest"`)
	lost := old.folderName()
	old.Node.Kill()

	s := startSaver(t, config)
	s.run(0, "policy set default . --max-age 1D --priority -2")
	s.create("extra")
	s.restore(config, lost, "--take-over --dry-run").Want(0, "would take over 1 stream")
	s.restore(config, lost, takeOver).Want(0, "took over 1 stream")
	s.run(0, "policy list", "week")
}
