//go:build cases

package bucket

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestSaving_toS3(t *testing.T) {
	t.Parallel()
	savesEverything(t, objectstest.NewServer(t).Config)
}

func TestSaving_toFolder(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	savesEverything(t, folderStore(t))
}

// savesEverything follows a stream from its first message to the sweep of its last object.
func savesEverything(t *testing.T, config objects.Config) {
	s := startSaver(t, config, "--bucket-keep-deleted", "2s")
	orders := s.create("orders", "max-age", "7D")
	s.fill("orders", 2)
	harness.Must(t, harness.Publish(s.Context(), s.Conn, client.PublisherConfig{Stream: "orders", Reference: "writer"}, rig.NumberedMessage(s.Next["orders"])))
	s.Next["orders"]++
	s.awaitSaved("orders")
	s.run(0, "tracking set orders billing 7")
	rig.Eventually(t, "V13: a restore point with the stored offset", func() bool { return len(s.wantSaved("orders", orders).Offsets) == 1 })
	if got := s.wantSaved("orders", orders); got.Offsets[0].Offset != 7 || len(got.Sequences) != 1 || got.Arguments["max-age"] != "7D" {
		t.Errorf("V18: the restore point has %+v", got)
	}
	s.run(0, "bucket check", "ok")
	s.run(0, "bucket status", "orders", "saved")
	s.run(0, "bucket verify --read", "checked the keys of 1 stream, and read")
	s.run(0, "bucket resume", "nothing is halted")

	part := s.objectsOf(orders).Parts[0]
	s.run(0, "stream import "+rig.WriteFile(t, "part.stream", string(s.download(part.Key())))+" imported")
	if first, next := s.Stats("imported"); first != 0 || next != int(part.Next) {
		t.Errorf("R3: the part has become the offsets from %d up to %d", first, next)
	}
	s.run(0, "user add ada --new-password-file "+rig.WriteFile(t, "password", "very-secret"))
	rig.Eventually(t, "a manifest with the user and the streams", func() bool {
		v, err := saving.List(t.Context(), s.folder())
		harness.Must(t, err)
		m, err := saving.ReadManifest(t.Context(), s.folder(), v.Manifests[len(v.Manifests)-1])
		return err == nil && len(m.Streams) == 2 && strings.Contains(string(m.Definitions), `"ada"`)
	})

	s.run(0, fmt.Sprintf("stream trim orders --yes --before %d", part.Next))
	rig.Eventually(t, "the sweep of the trimmed part", func() bool {
		return len(s.objectsOf(orders).Parts) == 0 || s.objectsOf(orders).Parts[0].Next > part.Next
	})
	s.wantSaved("orders", orders)
	s.run(0, "stream delete orders --now --yes", "the bucket keeps")
	rig.Eventually(t, "the sweep of the deleted stream", func() bool { return len(s.objectsOf(orders).Keys()) == 0 })

	if puts, err := s.Node.Metric("/metrics", `millrace_bucket_requests_total{kind="put"}`); puts == 0 || err != nil {
		t.Errorf("the metrics count %v uploads: %v", puts, err)
	}
	if strings.Contains(s.Node.Log()+s.run(0, "bucket status -o json"), objectstest.Secret) {
		t.Error("the secret is shown")
	}
}

// With a long interval, only the trim, the deletion and the stop themselves can cause a restore point.
func TestSaving_beforeTrimAndDeletion(t *testing.T) {
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, "--bucket-interval", "1h")
	trimmed, purged := s.create("trimmed"), s.create("purged")
	s.awaitSaved("trimmed")
	s.awaitSaved("purged")
	s.create("idle")
	s.awaitSaved("idle")
	s.Publish("idle", 1)
	s.Units("trimmed", 3)
	s.Publish("purged", 10)

	s.run(0, fmt.Sprintf("stream trim trimmed --yes --before %d", s.Next["trimmed"]))
	rig.Eventually(t, "the trim", func() bool { return s.Describe("trimmed").FirstOffset > 0 })
	o := s.objectsOf(trimmed)
	s.wantNumbered(o, o.RestorePoints[1], 0, s.Next["trimmed"])

	s.run(0, "stream delete purged --now --yes")
	o = s.objectsOf(purged)
	s.wantNumbered(o, o.RestorePoints[len(o.RestorePoints)-1], 0, 10)

	s.Publish("trimmed", 1)
	s.Node.Stop()
	if got := cat(t, config, "trimmed --last 1").Want(0); got != string(rig.NumberedMessage(s.Next["trimmed"]-1))+"\n" {
		t.Errorf("V1: after a stop, the last saved message is %.20q", got)
	}

	// The node now waits for its first lease.
	s.Restart(func() {})
	s.Read("trimmed", rig.FromFirst)
	s.Read("idle", rig.FromFirst)
	s.run(0, "stream delete idle --now --yes")
	s.Publish("trimmed", 1)
	s.run(7, "stream delete trimmed --now --yes", "the bucket lacks the last changes", "without --now")
	s.run(0, "stream delete trimmed --yes")
}

// The bucket stops for ten intervals. Clients and limits go on, and all is saved afterwards.
func TestSaving_outage(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := startSaver(t, server.Config)
	orders, bounded := s.create("orders"), s.create("bounded", "max-length-bytes", "200000")
	s.fill("orders", 1)

	server.Intercept(objectstest.Down)
	down := time.Now()
	s.Units("orders", 6)
	s.Units("bounded", 10)
	failing, unsaved := rig.AwaitProblem(t, s.Node, "bucket_failing"), rig.AwaitProblem(t, s.Node, "bucket_unsaved")
	failing.Names("bucket check")
	s.run(8, "bucket check", "503")
	s.run(8, "bucket status", "late")
	rig.Eventually(t, "the limit applies", func() bool { return s.Describe("bounded").FirstOffset > 0 })
	time.Sleep(5*time.Second - time.Since(down))
	if first := s.Read("orders", rig.FromFirst); first != 0 {
		t.Errorf("V1: orders begins at %d", first)
	}

	server.Intercept(nil)
	unsaved.Run("bucket check", "ok")
	unsaved.Ends()
	failing.Ends()
	s.wantSaved("orders", orders)
	s.wantSaved("bounded", bounded)
	s.run(0, "bucket verify --read")
}

func TestSaving_damagedObjects(t *testing.T) {
	t.Parallel()
	s := startSaver(t, folderStore(t), "--bucket-keep-deleted", "2s")
	orders := s.create("orders")
	s.fill("orders", 2)

	part := s.objectsOf(orders).Parts[0]
	data := s.download(part.Key())
	data[len(data)/2] ^= 1
	harness.Must(t, s.folder().Put(t.Context(), part.Key(), data))
	harness.Must(t, s.folder().Put(t.Context(), "notes.txt", nil))
	s.run(0, "bucket verify", "notes.txt")
	s.run(8, "bucket verify orders --read", layout.Range{First: part.First, Next: part.Next}.String(), "damaged")
	s.run(2, "bucket resume --read", "moves 1 object aside")
	corrupt := rig.AwaitProblem(t, s.Node, "bucket_damaged")
	corrupt.Run("bucket resume --yes", "again") // the cluster remembers the part
	corrupt.Ends()
	s.wantSaved("orders", orders)
	s.run(0, "bucket verify --read")

	parts := s.objectsOf(orders).Parts // the new ones may overlap the old ones
	harness.Must(t, s.folder().Delete(t.Context(), parts[slices.IndexFunc(parts, func(p layout.Part) bool { return p.First == 0 })].Key()))
	remedy := rig.AwaitProblem(t, s.Node, "bucket_damaged")
	s.run(8, "bucket verify", "lacks offsets 0 to")
	remedy.Run("bucket resume --yes", "again")
	remedy.Ends()
	s.wantSaved("orders", orders)
	rig.AwaitProblem(t, s.Node, "bucket_foreign")
	if kept := s.download(layout.AsidePrefix + part.Key()); !slices.Equal(kept, data) {
		t.Error("the damaged part is not kept")
	}
}

// A copy of a data directory starts beside the original, and then the original is recovered.
func TestSaving_copyAndRecovery(t *testing.T) { onBothStores(t, copiesChangeNothing) }

func copiesChangeNothing(t *testing.T, store testStore) {
	s := startSaver(t, store.Config, append(smallDisk, "--bucket-keep-deleted", "2s")...)
	orders, copied := s.create("orders"), t.TempDir()
	s.fill("orders", 1)
	s.Restart(func() {
		s.Node.Stop()
		harness.Must(t, os.CopyFS(copied, os.DirFS(s.Node.DataDir)))
	})
	s.fill("orders", 1)

	twin := saverOf(t, harness.StartIn(t, copied, saverFlags(store.Config, append(smallDisk, "--bucket-keep-deleted", "1s")...)...), store.Config)
	twin.Publish("orders", 500)
	rig.AwaitProblem(t, twin.Node, "bucket_halted")
	twin.run(7, "bucket resume --yes", "another cluster still writes claims")
	for _, kind := range []string{"put", "delete", "copy"} {
		if n, err := twin.Node.Metric("/metrics", `millrace_bucket_requests_total{kind="`+kind+`"}`); n != 0 || err != nil {
			t.Errorf("the copy has sent %v requests %s: %v", n, kind, err)
		}
	}
	twin.Node.Kill()
	s.wantSaved("orders", orders)

	s.awaitSomeHistory("orders")
	var before []string
	s.Restart(func() {
		s.Node.Stop()
		harness.Run(t, "cluster", "recover", "--i-understand-data-loss", "--data-dir", s.Node.DataDir)
		before = s.keys("")
	})
	remedy := rig.AwaitProblem(t, s.Node, "bucket_halted")
	s.Publish("orders", 10)
	s.wantWhole(s.Node, "orders", 0)
	s.run(0, "bucket resume --dry-run", "nothing was changed") // it takes three intervals
	if after := s.keys(""); !slices.Equal(after, before) {
		t.Errorf("the objects have changed from\n%q\nto\n%q", before, after)
	}
	remedy.Run("bucket resume --yes", "uploads are resumed")
	remedy.Ends()
	s.wantSaved("orders", orders)
}

// Saving is turned on for a stream that has lost messages to its limit, and later turned off.
func TestSaving_onAndOff(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	server := objectstest.NewServer(t)
	var requests atomic.Int64
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		requests.Add(1)
		store.ServeHTTP(w, r)
	})
	s := startSaver(t, server.Config, "--bucket-url", "")
	s.Create("orders", "max-length-bytes", "200000")
	s.Units("orders", 6)
	s.run(3, "bucket status", "has no bucket")
	s.run(8, "bucket check", "no bucket.url")
	if n := requests.Load(); n > 0 {
		t.Errorf("a node without bucket.url has made %d requests", n)
	}

	s.Node.AddArgs("--bucket-url", server.Config.URL)
	s.Restart(func() { s.Node.Stop() })
	if got := s.awaitSaved("orders"); got.First == 0 || got.Messages != got.Next-got.First {
		t.Errorf("%+v", got)
	}

	s.Node.AddArgs("--bucket-url", "")
	s.Restart(func() { s.Node.Stop() })
	remedy, before := rig.AwaitProblem(t, s.Node, "bucket_differs"), s.keys("")
	first := s.Describe("orders").FirstOffset
	s.Units("orders", 3)
	rig.Eventually(t, "the limit applies", func() bool { return s.Describe("orders").FirstOffset > first })
	s.run(2, "bucket off", "no terminal")
	remedy.Run("bucket off --yes", "forgot s3://backups/prod/")
	remedy.Ends()
	s.run(3, "bucket status")
	if after := s.keys(""); !slices.Equal(after, before) {
		t.Errorf("the objects have changed from\n%q\nto\n%q", before, after)
	}
}

// unreliable lets a fifth of the requests fail, hang or lose their answers.
func unreliable(w http.ResponseWriter, r *http.Request, store http.Handler) {
	switch rand.IntN(15) {
	case 0:
		objectstest.Down(w, r, store)
	case 1:
		store.ServeHTTP(httptest.NewRecorder(), r)
		panic(http.ErrAbortHandler)
	case 2:
		_, _ = io.Copy(io.Discard, r.Body)
		time.Sleep(500 * time.Millisecond)
		panic(http.ErrAbortHandler)
	default:
		store.ServeHTTP(w, r)
	}
}

func TestSaving_leadersFail(t *testing.T) {
	onBothStores(t, func(t *testing.T, store testStore) { outlastsLeaders(t, store, 0) })
}

func TestSaving_leadersFailOften(t *testing.T) {
	harness.LongCase(t)
	onBothStores(t, func(t *testing.T, store testStore) { outlastsLeaders(t, store, 2) })
}

// outlastsLeaders kills the stream's leader, then in each round the metadata's and the stream's, and pauses one more.
// Meanwhile an S3 store is unreliable. The bucket ends with every confirmed message, once.
// Slow consumers on all nodes read behind the local limit, and miss nothing.
func outlastsLeaders(t *testing.T, store testStore, rounds int) {
	c := harness.StartCluster(t, 3, saverFlags(store.Config, append(smallDisk, "--bucket-interval", "1s", "--bucket-keep-deleted", "2s")...)...)
	s, ledger := saverOf(t, c.Nodes[0], store.Config), harness.NewLedger()
	orders := s.create("orders")
	for producer := range uint32(40) {
		rig.PublishNoted(t, s.Conn, client.PublisherConfig{Stream: "orders"}, ledger, 10+producer, 100, 1000)
	}
	s.Next["orders"] = 4000
	rig.Eventually(t, "a history", func() bool { return s.Describe("orders").History.Messages > 3500 })
	store.intercept(unreliable)
	var readers []*slowReader
	for _, n := range c.Nodes {
		readers = append(readers, readSlowly(t, n, "orders", ledger))
	}
	traffic := harness.StartTraffic(c.Addrs(), "orders", ledger, 1, 2)
	harness.ReportAtEnd(t, traffic.Problems)
	// advance waits until a node that runs has seen the saved stream grow.
	advance := func(n *harness.Node) {
		t.Helper()
		ctx, cancel := context.WithTimeout(t.Context(), 2*rig.UsableWithin)
		defer cancel()
		harness.Must(t, traffic.AwaitConfirms(ctx))
		s.Node = n
		reached := s.Describe("orders").NextOffset
		rig.Retry(t, 2*rig.UsableWithin, func() error {
			var status bucket.Status
			if err := n.Call("GET", bucket.Path, nil, &status); err != nil || status.Streams[0].Next < reached {
				return fmt.Errorf("the bucket has not reached offset %d: %+v, %v", reached, status, err)
			}
			return nil
		})
	}
	advance(c.Nodes[0])
	for kill := range 1 + 2*rounds {
		n := c.Leader("orders")
		if kill%2 == 1 {
			n = c.MetaLeader()
		}
		traffic.Killed(time.Now())
		n.Kill()
		advance(c.Others(n)[0])
		c.Restart(n)
	}
	paused := c.Leader("orders")
	traffic.Cut(time.Now())
	paused.Pause()
	advance(c.Others(paused)[0])
	paused.Continue()
	advance(paused)
	harness.Must(t, traffic.Stop())

	s.Next["orders"] = int(s.Describe("orders").NextOffset)
	for _, r := range readers {
		r.finish(t, uint64(s.Next["orders"]))
	}
	store.intercept(nil)
	s.awaitSaved("orders")
	o, reading := s.objectsOf(orders), ledger.Read()
	point, _ := o.LastRestorePoint()
	s.readRestorePoint(o, point, reading.Record)
	harness.Must(t, reading.End())
	s.run(0, "bucket verify --read")
	s.run(0, "bucket check")
}
