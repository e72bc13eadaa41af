//go:build cases

package bucket

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/bucket"
	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/bucket/saving"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
)

// reading returns the words of a command that reads a store. below is added to its URL.
func reading(c objects.Config, command, below, rest string) []string {
	return slices.Concat(strings.Fields(command), []string{c.URL + below}, objectstest.Flags(c)[2:], strings.Fields(rest))
}

func (s *saver) restore(c objects.Config, below, rest string) harness.Outcome {
	s.T.Helper()
	return s.Node.Run(s.T, reading(c, "restore", below, rest)...)
}

func cat(t *testing.T, c objects.Config, rest string) harness.Outcome {
	t.Helper()
	return harness.StartCommand(t, nil, reading(c, "bucket cat", "", rest)...).Finish()
}

// resend publishes the numbered messages up to next under one name, so the stream drops those that it has.
func (s *saver) resend(stream string, next int) {
	s.T.Helper()
	p, err := s.Conn.DeclarePublisher(s.Context(), client.PublisherConfig{Stream: stream, Reference: "a publisher with a long name"})
	harness.Must(s.T, err)
	for offset := range next {
		harness.Must(s.T, p.Send(uint64(offset+1), rig.NumberedMessage(offset)))
	}
	harness.Must(s.T, p.Drain(s.Context()))
	harness.Must(s.T, p.Close(s.Context()))
	s.Next[stream] = next
}

// want checks a stream's numbered messages, and where the consumer "billing" is.
func (s *saver) want(stream string, first, next int, billing uint64) {
	s.T.Helper()
	s.Next[stream] = next
	if gotFirst, gotNext := s.Stats(stream); gotFirst != first || gotNext != next || s.Read(stream, rig.FromFirst) != first {
		s.T.Fatalf("R3: %s has the offsets from %d up to %d, want %d and %d", stream, gotFirst, gotNext, first, next)
	}
	if got, err := s.Conn.QueryOffset(s.Context(), "billing", stream); got != billing || err != nil {
		s.T.Errorf("%sbilling is at %d of %s, want %d: %v", rig.IfAnswered("V13", err), got, stream, billing, err)
	}
}

// storeOffset returns when a restore would give "billing" the offset.
func (s *saver) storeOffset(stream string, offset int) {
	s.T.Helper()
	s.run(0, fmt.Sprintf("tracking set %s billing %d --yes", stream, offset))
	i := s.incarnation(stream)
	s.awaitSaved(stream)
	rig.Eventually(s.T, "V13: a restore point with the stored offset", func() bool {
		point, _ := s.objectsOf(i).LastRestorePoint()
		c, err := saving.ReadRestorePoint(s.T.Context(), s.folder(), point, nil)
		return err == nil && len(c.Offsets) == 1 && int(c.Offsets[0].Offset) == offset
	})
	s.awaitComplete(i, instant(s.T))
}

// awaitManifest waits for definitions that contain some texts, and whose streams are all saved.
func (s *saver) awaitManifest(streams int, texts ...string) {
	s.T.Helper()
	rig.Eventually(s.T, "a manifest", func() bool {
		v, err := saving.List(s.T.Context(), s.folder())
		if err != nil || len(v.Manifests) == 0 {
			return false
		}
		m, err := saving.ReadManifest(s.T.Context(), s.folder(), v.Manifests[len(v.Manifests)-1])
		return err == nil && len(m.Streams) == streams && !slices.ContainsFunc(texts, func(text string) bool { return !strings.Contains(string(m.Definitions), text) })
	})
}

func (s *saver) folderName() string {
	s.T.Helper()
	return "/" + rig.GetJSON[bucket.Status](s.T, s.Node, bucket.Path).Folder
}

// proxy returns an address of the node at which the test answers one call of the backup API.
func (s *saver) proxy(call string, answer func(http.ResponseWriter)) string {
	s.T.Helper()
	target, err := url.Parse(s.Node.HTTP)
	harness.Must(s.T, err)
	relay := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == backup.Path+call {
			answer(w)
		} else {
			relay.ServeHTTP(w, r)
		}
	}))
	s.T.Cleanup(server.Close)
	return server.URL
}

// killAt runs a command, and kills it when it makes a call.
func (s *saver) killAt(call string, words []string) {
	s.T.Helper()
	reached := make(chan struct{})
	reach := sync.OnceFunc(func() { close(reached) })
	addr := s.proxy(call, func(w http.ResponseWriter) {
		reach()
		w.WriteHeader(http.StatusServiceUnavailable)
	})
	c := harness.StartCommand(s.T, nil, append(words, "--addr", addr)...)
	select {
	case <-reached:
	case <-c.Exited():
		s.T.Fatalf("the command has ended before %s: %s", call, c.Err())
	}
	c.Signal(syscall.SIGKILL)
	<-c.Exited()
}

func TestRestore_afterDisasters(t *testing.T) {
	onBothStores(t, func(t *testing.T, store testStore) { restoresAfterDisasters(t, store.Config, 1) })
}

func TestRestore_intoThreeNodes(t *testing.T) {
	harness.LongCase(t)
	onBothStores(t, func(t *testing.T, store testStore) { restoresAfterDisasters(t, store.Config, 3) })
}

// restoresAfterDisasters loses a cluster twice. Each new one has the same settings, and so its own folder in the store.
func restoresAfterDisasters(t *testing.T, config objects.Config, nodes int) {
	old := startSaver(t, config, smallDisk...)
	orders := old.create("orders", "max-age", "7D")
	old.run(0, "super create sales --partitions 2")
	old.run(0, "user add ada --no-password")
	old.resend("orders", 400)
	old.awaitSaved("orders")
	old.resend("orders", 410)
	old.storeOffset("orders", 7)
	old.awaitSomeHistory("orders")
	old.awaitSaved("sales-0")
	old.awaitSaved("sales-1")
	old.awaitManifest(3, `"ada"`, `"sales"`)
	old.restore(config, "", "").Want(3, "is this cluster's own")

	// The first run is killed, and the old cluster saves more before it dies.
	cluster := harness.StartCluster(t, nodes, saverFlags(config, smallDisk...)...)
	second := saverOf(t, cluster.Nodes[0], config)
	second.create("early")
	second.awaitSaved("early")
	second.restore(config, "", "--dry-run --accept rights").WantData("R3", "would restore 3 streams, 410 messages", "this cluster's own folder", orders.String())
	second.killAt("finish", reading(config, "restore", "", ""))
	old.resend("orders", 450)
	old.storeOffset("orders", 420)
	oldFolder := old.folderName()
	old.Node.Kill()
	before := old.keys(oldFolder[1:])
	second.restore(config, "", "--no-gap --accept rights").Want(0, "continues it with the same state")
	second.want("orders", 0, 410, 7)
	second.run(0, "super describe sales", "sales-1")
	second.run(0, "user list", "ada")
	second.run(0, "stream describe orders", "7D")
	second.restore(config, "", "").Want(4, `"orders" exists`)
	second.restore(config, "", "--only sales").Want(0, "already imported")
	if after := old.keys(oldFolder[1:]); !slices.Equal(after, before) {
		t.Errorf("the restore has changed its source from\n%q\nto\n%q", before, after)
	}

	// The publisher sends everything again. Each message holds its offset, so a loss or a duplicate would show.
	second.resend("orders", 500)
	second.storeOffset("orders", 499)
	second.awaitSomeHistory("orders")
	second.want("orders", 0, 500, 499)
	second.awaitManifest(4, `"ada"`)
	portrait := func(s *saver) string {
		return rig.Portrait(t, s.Conn, "orders", 500, []string{"a publisher with a long name"}, []string{"billing"})
	}
	second.awaitSaved("sales-0")
	second.awaitSaved("sales-1")
	seen, secondFolder := portrait(second), second.folderName()
	for _, n := range cluster.Nodes {
		n.Kill()
	}

	third := startSaver(t, config, smallDisk...)
	third.restore(config, "", "").Want(2, "several clusters", oldFolder, secondFolder)
	third.restore(config, secondFolder, "--no-gap").WantData("R3", "restored 4 streams, 500 messages")
	third.restore(config, secondFolder, "").Want(0, "4 streams had been restored before")
	if got := portrait(third); got != seen {
		t.Errorf("R3: clients see\n%.300s\nin place of\n%.300s", got, seen)
	}
	third.resend("orders", 510)
	third.awaitSomeHistory("orders")
	third.want("orders", 0, 510, 499)
}

func TestRestore_until(t *testing.T) {
	onBothStores(t, func(t *testing.T, store testStore) { restoresAnEarlierTime(t, store.Config) })
}

// instant returns a time in milliseconds that lies after all earlier events, and before all later ones.
func instant(t *testing.T) int64 {
	at := time.Now().UnixMilli()
	rig.Eventually(t, "the next millisecond", func() bool { return time.Now().UnixMilli() > at })
	return at
}

// restoresAnEarlierTime lets a wrong policy delete messages of a busy and a quiet stream, and purges a third.
func restoresAnEarlierTime(t *testing.T, config objects.Config) {
	beforeSaving := instant(t)
	s := startSaver(t, config, smallDisk...)
	streams, incarnations := []string{"busy", "quiet", "purged"}, map[string]chunk.Incarnation{}
	for _, stream := range streams {
		incarnations[stream] = s.create(stream)
		for next := 100; next <= 300; next += 100 {
			s.resend(stream, next)
		}
	}
	for i, stream := range streams {
		s.storeOffset(stream, 10+i)
		s.awaitSomeHistory(stream)
	}
	s.awaitManifest(3)
	s.resend("busy", 320) // no restore point has these yet
	s.resend("purged", 310)
	until := fmt.Sprint(" --until @", instant(t))

	s.resend("busy", 400)
	s.run(0, "stream delete purged --now --yes")
	s.run(0, "policy set wrong . --max-bytes 64KB --yes")
	for _, stream := range streams[:2] {
		rig.Eventually(t, "the policy deletes messages of "+stream, func() bool { return s.Describe(stream).FirstOffset > 0 })
		s.storeOffset(stream, 299)
	}
	s.Create("purged")
	s.Next["purged"] = 0
	s.awaitSaved("purged")
	s.awaitManifest(3, `"wrong"`)

	s.restore(config, "", "--only quiet --as quiet-old"+until).Want(7, "would get shorter retention")
	s.run(0, "policy delete wrong")
	s.restore(config, "", "--only quiet --as quiet-old"+until).Want(0, incarnations["quiet"].String())
	s.want("quiet-old", 0, 300, 11)
	s.awaitManifest(4) // an earlier one still has the policy

	other := saverOf(t, harness.Start(t), config)
	other.restore(config, "", "--dry-run").Want(0, `a deleted stream "purged"`, "--incarnation "+incarnations["purged"].String())
	other.restore(config, "", fmt.Sprint("--until @", beforeSaving)).Want(7, "--inexact")
	other.restore(config, "", "--no-gap"+until).WantData("R3", "restored 3 streams, 930 messages")
	other.want("busy", 0, 320, 10)
	other.want("quiet", 0, 300, 11)
	other.want("purged", 0, 310, 12)
	other.resend("busy", 330)
	other.want("busy", 0, 330, 10)
	other.restore(config, "", "--as again --incarnation "+incarnations["purged"].String()).Want(0)
	other.want("again", 0, 310, 12)
	if got := cat(t, config, "purged --last 1"+until).Want(0); got != string(rig.NumberedMessage(309))+"\n" {
		t.Errorf("R3: the last message of that time is %.20q", got)
	}
}

// suggested returns the arguments of the suggested restore that has a flag, from its URL on.
func suggested(t *testing.T, text, flag, name string) []string {
	t.Helper()
	for line := range strings.Lines(text) {
		if _, command, found := strings.Cut(line, "millrace restore "); found && strings.Contains(command, flag) {
			command, _, _ = strings.Cut(command, "    ")
			return strings.Fields("restore " + strings.Replace(command, "NAME", name, 1))
		}
	}
	t.Fatalf("no command with %s in:\n%s", flag, text)
	return nil
}

// An object vanishes, and a stream is not saved. The commands name both, and their suggestions bring back the rest.
func TestRestore_namesWhatIsMissing(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	config := folderStore(t)
	s := startSaver(t, config, "--bucket-streams", "^orders|^intact")
	orders := s.create("orders")
	s.create("intact")
	s.Create("unsaved", "max-age", "3D")
	s.fill("orders", 3)
	s.storeOffset("orders", 900)
	s.awaitSaved("intact")
	s.awaitManifest(2, `"unsaved"`)
	s.Node.Kill()

	// Earlier restore points may hold the same messages.
	folder := objects.Within(s.store, strings.Split(s.keys("")[0], "/")[0])
	v, err := saving.ListStream(t.Context(), folder, orders)
	harness.Must(t, err)
	o := v.Of(orders)
	for _, point := range o.RestorePoints[:len(o.RestorePoints)-1] {
		harness.Must(t, folder.Delete(t.Context(), point.Key()))
	}
	lost := o.Parts[1]
	harness.Must(t, folder.Delete(t.Context(), lost.Key()))
	harness.Must(t, folder.Put(t.Context(), "parts/notes.txt", []byte("x")))
	gap := "the bucket lacks " + layout.Range{First: lost.First, Next: lost.Next}.String()

	if printed := cat(t, config, "orders").Want(1, gap, fmt.Sprint("--offset ", lost.Next)); strings.Count(printed, "\n") != int(lost.First) {
		t.Errorf("R3: cat has printed %d messages before the gap at %d", strings.Count(printed, "\n"), lost.First)
	}
	cat(t, config, fmt.Sprint("orders --offset ", lost.Next)).Want(0)

	other := saverOf(t, harness.Start(t), config)
	failed := other.restore(config, "", "")
	failed.Want(1, `stream "orders"`, gap, "parts/notes.txt")
	other.run(3, "stream describe intact")
	other.restore(config, "", "--skip-damaged").Want(8, gap, `"unsaved" in "/" returns empty`, "restored 2 streams")
	other.run(0, "stream describe unsaved", "3D")
	other.run(3, "stream describe orders")
	other.Node.Run(t, suggested(t, failed.Err, "--before-offset", "earlier")...).Want(0)
	other.want("earlier", 0, int(lost.First), uint64(lost.First-1))
	other.Node.Run(t, suggested(t, failed.Err, "--from-offset", "later")...).Want(0)
	other.want("later", int(lost.Next), s.Next["orders"], 900)
}

// A node returns with an old copy of its data directory. The resume gives up what came after that copy, and its commands restore it.
func TestRestore_whatAResumeGaveUp(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	config, copied := folderStore(t), t.TempDir()
	s := startSaver(t, config)
	orders := s.create("orders")
	s.fill("orders", 1)
	kept := s.Next["orders"]
	s.Restart(func() {
		s.Node.Stop()
		harness.Must(t, os.CopyFS(copied, os.DirFS(s.Node.DataDir)))
	})
	s.fill("orders", 1)
	s.storeOffset("orders", 600)
	newer := s.create("newer")
	s.Publish("newer", 5)
	s.storeOffset("newer", 2)
	s.Node.Kill()

	back := saverOf(t, harness.StartIn(t, copied, saverFlags(config)...), config)
	rig.AwaitProblem(t, back.Node, "bucket_halted")
	resumed := back.Node.Run(t, "bucket", "resume", "--yes")
	resumed.Want(0)
	rig.Retry(t, rig.UsableWithin, func() error { // the resume begins a new epoch
		return harness.Publish(back.Context(), back.Conn, client.PublisherConfig{Stream: "orders"}, harness.Messages(300, func(int) []byte { return make([]byte, 1000) })...)
	})
	back.Next["orders"] = kept + 300
	back.awaitSaved("orders")
	back.Node.Run(t, suggested(t, resumed.Text(), orders.String(), "orders-lost")...).Want(0)
	back.want("orders-lost", 0, s.Next["orders"], 600)
	back.Node.Run(t, suggested(t, resumed.Text(), newer.String(), "newer-lost")...).Want(0)
	back.want("newer-lost", 0, 5, 2)
	back.restore(config, back.folderName()+"/aside", "--skip-existing").WantData("R3", "restored 1 stream, 5 messages")
	back.want("newer", 0, 5, 2)
}

// The target has a local limit, and its store refuses parts. The restore must not fill its disk meanwhile.
func TestRestore_waitsForTheUploads(t *testing.T) {
	harness.LongCase(t)
	t.Parallel()
	const messages, messageBytes = 96, 512 << 10
	config, server := folderStore(t), objectstest.NewServer(t)
	s := startSaver(t, config)
	s.create("orders", "stream-max-segment-size-bytes", "4000000")
	s.Node.Publish(t, "orders", harness.Messages(messages, func(int) []byte { return make([]byte, messageBytes) })...)
	s.Next["orders"] = messages
	s.awaitSaved("orders")
	s.Node.Kill()

	target := startSaver(t, server.Config, "--bucket-local-max-bytes", "1MiB")
	target.awaitManifest(0)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.Method == http.MethodPut && strings.Contains(r.URL.Path, layout.PartsPrefix) {
			store = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { objectstest.Down(w, r, nil) })
		}
		store.ServeHTTP(w, r)
	})
	// The stream has 48 MiB, and the node says that it has 44 MiB free.
	spaces := rig.GetJSON[[]backup.FreeSpace](t, target.Node, backup.Path+"room")
	spaces[0].Bytes = 44 << 20
	addr := target.proxy("room", func(w http.ResponseWriter) {
		_ = json.NewEncoder(w).Encode(spaces)
	})
	target.restore(config, "", "--timeout 10s --addr "+addr).Want(6, "does not upload it to its own bucket")
	if sent := target.Describe("orders").NextOffset * messageBytes; sent < 32<<20 || sent > 36<<20 {
		t.Errorf("the restore has sent %d bytes that are not saved", sent)
	}
	server.Intercept(nil)
	target.restore(config, "", "--addr "+addr).WantData("R3", "restored 1 stream, 96 messages")
	if f := target.Describe("orders"); f.Messages != messages || f.Bytes.Disk > 36<<20 {
		t.Errorf("R3: the restored stream has %+v", f.LogStats)
	}
	rig.Eventually(t, "the local limit", func() bool { return target.Describe("orders").Bytes.Disk < 2<<20 })
}

// catSample saves a stream with plain messages, properties and sub-batches.
func catSample(t *testing.T, config objects.Config) *saver {
	s := startSaver(t, config, smallDisk...)
	s.create("orders")
	s.fill("orders", 1)
	s.Node.StartCommand(t, strings.NewReader("one\ntwo\n"), "publish", "orders").Finish().Want(0)
	p, err := s.Conn.DeclarePublisher(s.Context(), client.PublisherConfig{Stream: "orders"})
	harness.Must(t, err)
	harness.Must(t, p.SendSubBatch(1, chunk.CompressionGzip, []byte("packed"), []byte("\xff\x00"), []byte("last")))
	harness.Must(t, p.Drain(s.Context()))
	s.Next["orders"] += 5
	s.awaitSaved("orders")
	s.awaitSomeHistory("orders")
	return s
}

func TestCat_printsAsConsume(t *testing.T) { onBothStores(t, catPrintsAsConsume) }

func catPrintsAsConsume(t *testing.T, store testStore) {
	config := store.Config
	s := catSample(t, config)
	s.run(0, "super create sales --partitions 2")
	middle := instant(t)
	s.Publish("orders", 3)
	s.Publish("sales-1", 2)
	for _, stream := range []string{"orders", "sales-0", "sales-1"} {
		s.awaitSaved(stream)
	}
	s.awaitManifest(3, `"sales"`)
	consumed := map[string]string{}
	for _, line := range []string{
		"orders", "orders -o json", "orders -o hex --raw", "orders --last 5", "orders --offset last", "orders --offset 333 --count 2",
		"orders --since 1h --match two", fmt.Sprint("orders --offset @", middle), "sales -o json",
	} {
		consumed[line] = s.run(0, "consume "+line)
	}
	s.Node.Kill()
	for line, want := range consumed {
		if got := cat(t, config, line).Want(0); got != want || got == "" {
			t.Errorf("V6: %s: cat prints\n%.200q\nand consume\n%.200q", line, got, want)
		}
	}
	cat(t, config, "missing").Want(3, `no stream "missing"`)
	cat(t, config, "orders --offset next").Want(0)
	cat(t, config, "").Want(2, "--incarnation")
	cat(t, folderStore(t), "orders").Want(3, "holds no cluster's folder")
}

// The query is that of docs/reference/command-line.md.
func TestCat_intoDuckDB(t *testing.T) {
	if os.Getenv("DUCKDB") == "" {
		t.Skip("make long STEP=bucket-duckdb runs this test")
	}
	config := objectstest.NewServer(t).Config
	s := catSample(t, config)
	s.Node.Kill()
	duckdb := exec.CommandContext(t.Context(), os.Getenv("DUCKDB"), "-no-init", "-json", "-c",
		`SELECT count(*) AS messages, max("offset") AS last, count(body) AS texts, max(epoch_ms(timestamp_ms)) > '2020-01-01' AS recent FROM read_json('/dev/stdin')`)
	duckdb.Stdin = strings.NewReader(cat(t, config, "orders --since 7d -o json").Want(0))
	out, err := duckdb.CombinedOutput()
	var rows []struct{ Messages, Last, Texts int }
	if n := s.Next["orders"]; err != nil || json.Unmarshal(out, &rows) != nil || fmt.Sprint(rows) != fmt.Sprintf("[{%d %d %d}]", n, n-1, n-1) || !strings.Contains(string(out), "true") {
		t.Fatalf("%sDuckDB answers %s for %d messages: %v", rig.IfAnswered("V1", err), out, n, err)
	}
}
