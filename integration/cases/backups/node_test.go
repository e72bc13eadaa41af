//go:build cases

package backups

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/backup"
	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/segstore/chunk"
	"github.com/millrace/millrace/tracking"
)

// withOrders starts a node with the stream "orders", and returns an unused path too.
func withOrders(t *testing.T, chunks, size int) (operator, string) {
	t.Parallel()
	o := operator{t, harness.Start(t)}
	harness.Must(t, o.connect().Create(t.Context(), "orders", map[string]string{"stream-max-segment-size-bytes": "500000"}))
	o.fill("orders", chunks, size)
	return o, filepath.Join(t.TempDir(), "saved")
}

func TestExport_resumes(t *testing.T) {
	o, file := withOrders(t, 20, 256<<10)
	o.killAt("chunks", 2, "stream export orders", file)
	o.expect(1, "truncated", "stream import", file+".partial", "copy")
	o.fill("orders", 3, 100)
	resumed := o.report("stream export orders", file)
	same(t, "resumed", resumed.Resumed > 0, true)
	same(t, "R3: digest", resumed.Digest, o.report("stream export orders", file+"2").Digest)

	for _, call := range []string{"append", "chunks", "finish"} {
		o.killAt(call, 1, "stream import", file, "copy")
		o.Kill()
		o.Restart()
	}
	o.expect(4, "another file", "stream import", file+"2", "copy")
	o.expect(8, "still being restored", "backup --dry-run unused")
	same(t, "R3: digest", o.report("stream import", file, "copy").Digest, resumed.Digest)

	// The start of another stream's export is not kept.
	o.killAt("chunks", 2, "stream export orders --overwrite", file)
	same(t, "resumed", o.report("stream export copy --overwrite", file).Resumed, 0)
}

func TestExport_keepsNoMessageThatWasTrimmedMeanwhile(t *testing.T) {
	o, file := withOrders(t, 12, 500_000) // each chunk is a unit of retention
	o.killAt("chunks", 3, "stream export orders", file)
	o.run("stream trim orders --before 1 --yes")
	same(t, "R3: first offset", o.report("stream export orders", file).First, 1)
}

// A machine that loses power closes no connection, so the call to it takes the whole timeout.
func TestExport_leavesASilentNode(t *testing.T) {
	o, file := withOrders(t, 1, 100)
	silent := o.proxy("chunks", func(int) { <-t.Context().Done() })
	same(t, "R3: next offset", reportOf(t, start(t, silent+","+o.HTTP, "stream export orders -o json --timeout 3s", file)).Next, 1)
}

// A node that is cut off from the others answers every call with 503.
func TestExport_leavesAnIsolatedNode(t *testing.T) {
	o, file := withOrders(t, 1, 100)
	isolated := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !strings.Contains(r.URL.Path, "ready") {
			w.WriteHeader(http.StatusServiceUnavailable)
			return
		}
		_ = json.NewEncoder(w).Encode(backup.Ready{Current: true})
	}))
	defer isolated.Close()
	same(t, "R3: next offset", reportOf(t, start(t, isolated.URL+","+o.HTTP, "stream export orders -o json --timeout 5s", file)).Next, 1)
}

func TestExport_overtakenByRetention(t *testing.T) {
	o, file := withOrders(t, 20, 256<<10)
	command, release := o.holdAt("chunks", 2, "stream export orders", file)
	o.expect(4, "another command", "stream export orders", file)
	o.run("stream trim orders --before 20 --yes")
	release()
	saved := reportOf(t, command)
	same(t, "a note", strings.Contains(command.Err(), "starts over"), true)
	o.run("stream import", file, "copy")
	same(t, "R3: chunks", o.consume("copy", saved.Next, nil), o.consume("orders", saved.Next, nil))
}

// An export starts again each time that retention overtakes it. It fails at the fifth time.
func TestExport_givesUpAfterFiveAttempts(t *testing.T) {
	o, file := withOrders(t, 12, 500_000) // each chunk is a unit of retention
	chunks := o.consume("orders", o.sequence("orders"), nil)
	for code, trims := range [][]seen{chunks[:4], chunks[4:9]} {
		addr := o.proxy("chunks", func(nth int) {
			if nth > len(trims) {
				return
			}
			if err := o.Call("POST", "/api/v1/streams/%2F/orders/trim", map[string]uint64{"before_offset": trims[nth-1].next}, nil); err != nil {
				t.Error(err)
			}
		})
		same(t, "exit code", start(t, addr, "stream export orders --overwrite", file).Wait(waitTimeout), code)
	}
	same(t, "R3: first offset of the good export", o.report("stream import", file, "copy").First, chunks[4].offset)
}

func TestImport_until(t *testing.T) {
	o, file := withOrders(t, 5, 100)
	next := o.sequence("orders")
	before := o.consume("orders", next, nil)
	o.run("tracking set orders slow 1") // also lets a millisecond pass
	o.fill("orders", 5, 100)
	o.run("tracking set orders fast 10")
	o.run("stream export orders", file)
	same(t, "R3: next offset", o.report("stream import", file, "copy", fmt.Sprint("--until=@", before[4].timestamp)).Next, next)
	same(t, "R3: chunks", o.consume("copy", next, nil), before)
	same(t, "V15: sequence", o.sequence("copy"), next)
	same(t, "V13: earlier offset", o.storedOffset("copy", "slow"), 1)
	same(t, "V13: later offset", o.storedOffset("copy", "fast"), next-1)
	o.expect(0, "gets no messages", "stream import --until @2001-01-01T00:00:00Z", file, "empty")
	o.expect(2, "millrace stream import FILE NAME", "restore", file)
}

// oldChunk is a message of the year 2001.
func oldChunk(offset chunk.Offset) archive.Chunk {
	at := 1e12 + chunk.Timestamp(offset)*1e7
	return archive.Chunk{Content: chunk.Content{BaseOffset: offset, Timestamp: at, Entries: 1, Records: 1, Data: make([]byte, 4)}}
}

// writeOld writes an export of old messages from offset 100 on.
func writeOld(t *testing.T, path string, messages int, maxAge string, end archive.Batch) {
	var file bytes.Buffer
	w := archive.NewWriter(&file, archive.Version1, 1, 100)
	for range messages {
		harness.Must(t, w.Add(new(oldChunk(w.Next()))))
	}
	end.Description = &archive.Description{Arguments: map[string]string{"max-age": maxAge}}
	_, err := w.Finish(&end)
	harness.Must(t, errors.Join(err, os.WriteFile(path, file.Bytes(), 0o600)))
}

func TestImport_maxAgeCountsFromTheRestore(t *testing.T) {
	o, file := withOrders(t, 0, 0)
	writeOld(t, file, 5, "1h", archive.Batch{})
	o.killAt("finish", 1, "stream import", file, "old")
	o.run("stream retention old --run")
	o.run("stream import", file, "old")
	o.fill("old", 1, 100)
	o.run("stream retention old --run")
	chunks := o.consume("old", 106, nil)
	same(t, "R3: chunks", len(chunks), 6)
	same(t, "a new message has the current time", time.Since(time.UnixMilli(chunks[5].timestamp)) < time.Hour, true)

	o.run("stream retention old --set max-age=1s")
	rig.Retry(t, waitTimeout, func() error {
		err := o.Call("POST", "/api/v1/streams/%2F/old/retention/run", nil, nil)
		if o.describe("old").Messages > 0 {
			err = errors.New("the messages don't expire")
		}
		return err
	})
	o.expect(0, "retention has deleted", "stream import", file, "old")

	// An emptied stream keeps its next offset and its sequences.
	o.run("stream export old --overwrite", file)
	same(t, "R3: next offset", o.report("stream import", file, "empty").Next, 106)
	same(t, "V15: sequence", o.sequence("empty"), 1)
}

func TestImport_kafkaProducersNeedNoRoomAmongPublishers(t *testing.T) {
	t.Parallel()
	o := operator{t, harness.StartCluster(t, 1, "--tracking-publishers", "1").Nodes[0]}
	file := filepath.Join(t.TempDir(), "saved")
	end := archive.Batch{Sequences: []archive.Sequence{{PublisherName: "billing", Sequence: 1}}}
	for id := range int64(2000) {
		end.Sequences = append(end.Sequences, archive.Sequence{PublisherName: tracking.KafkaProducerName(id, 0, "many", 0), Sequence: 1})
	}
	writeOld(t, file, 1, "1h", end)
	o.run("stream import", file, "many") // it fails if the publisher is evicted
}

func TestImport_manyReferences(t *testing.T) {
	t.Parallel()
	settings := filepath.Join(t.TempDir(), "millrace.toml")
	harness.Must(t, os.WriteFile(settings, []byte("[tracking]\npublishers = 10\n"), 0o600))
	c := harness.StartCluster(t, 2, "--config", settings)
	o, file := operator{t, c.Nodes[0]}, filepath.Join(t.TempDir(), "saved")
	var end archive.Batch
	for i := range 20_000 {
		end.Sequences = append(end.Sequences, archive.Sequence{PublisherName: fmt.Sprint("\xff", i), Sequence: 1})
	}
	for i := range 10_000 {
		end.Offsets = append(end.Offsets, archive.Offset{ConsumerName: fmt.Sprint("\xff", i), Offset: 100})
	}
	writeOld(t, file, 1, "1h", end)
	o.expect(7, "tracking.publishers", "stream import --dry-run", file, "many")
	o.expect(7, "tracking.publishers", "stream import", file, "many")
	for _, n := range c.Nodes {
		n.Kill()
	}
	harness.Must(t, os.WriteFile(settings, nil, 0o600))
	c.Restart(c.Nodes...)
	o.run("stream import", file, "many")
	o.expect(0, "10,000 stored offsets, 20,000 publisher sequences", "stream export many --overwrite", file)
}

func TestBackup_names(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	names := []string{".", "..", "../../x", "/", "ORDERS", "MANIFEST", "-o", "a b+c?d#e&f=%2F,g", "日本\\:*", strings.Repeat("é", 127)}
	for i, name := range names {
		harness.Must(t, o.connect().Create(t.Context(), name, nil))
		o.fill(name, 1, 100+i)
	}
	saved, files := o.report("backup", folder), 0
	harness.Must(t, filepath.Walk(folder, func(path string, info fs.FileInfo, err error) error {
		if filepath.Dir(path) == saved.Backup {
			files++
		}
		if err == nil && info.Mode().Perm()&0o077 != 0 {
			t.Errorf("%s has mode %v", path, info.Mode())
		}
		return err
	}))
	same(t, "files", files, len(names)+2)
	same(t, "R3: digests", o.report("restore --only-vhost / --skip-users --into-vhost ..", folder).digests(), saved.digests())
}

// Scheduled backups go on after a disaster.
func TestRestore_refusesTheBackupOfAnEmptiedCluster(t *testing.T) {
	o, folder := withOrders(t, 3, 100)
	good := o.report("backup", folder)
	o.run("stream delete orders --yes")
	empty := o.report("backup", folder)
	o.expect(7, good.Backup, "restore", folder)
	o.run("restore", empty.Backup)
	o.run("restore", good.Backup)

	after := o.report("backup", folder)
	o.run("stream delete orders --yes")
	same(t, "the backup", o.report("restore", folder).Backup, after.Backup)
}

func TestBackup_keepsTheLastGoodOne(t *testing.T) {
	o, folder := withOrders(t, 3, 100)
	o.run("user add ada")
	o.run("permission set ada / --read .*")
	good := o.report("backup", folder)
	command, release := o.holdAt("chunks", 1, "backup", folder)
	o.expect(4, "another command", "backup", folder)
	o.run("stream delete orders --yes")
	o.run("user tags ada management")
	o.run("permission set ada / --read ^public")
	access := o.run("user list") + o.run("permission list")
	o.expect(0, "a newer backup is incomplete", "restore", folder)
	same(t, "users and permissions", o.run("user list")+o.run("permission list"), access)
	release()
	same(t, "streams of the second backup", len(reportOf(t, command).Streams), 0)
	same(t, "R3: digests", o.report("restore", good.Backup).digests(), good.digests())
}

func TestRestore_refusesDamage(t *testing.T) {
	o, folder := withOrders(t, 3, 1000)
	saved := o.report("backup", folder)
	files, err := filepath.Glob(filepath.Join(saved.Backup, "*"))
	harness.Must(t, err)
	const restore = "restore --only orders --into-vhost new"
	for _, file := range files {
		good, err := os.ReadFile(file)
		harness.Must(t, err)
		half := len(good) / 2
		for _, bad := range [][]byte{nil, good[:half], slices.Concat(good[:half], []byte{^good[half]}, good[half+1:])} {
			harness.Must(t, os.WriteFile(file, bad, 0o600))
			o.expect(1, file+", byte ", restore, folder)
		}
		harness.Must(t, os.Remove(file))
		o.expect(3, file, restore, folder)
		harness.Must(t, os.WriteFile(file, good, 0o600))
	}
	o.run("stream export orders --overwrite", files[1])
	o.expect(1, "does not belong", restore, folder)
	same(t, "something was created", strings.Contains(o.run("vhost list"), "new"), false)
}

func TestCalls_checkRightsAndInput(t *testing.T) {
	o, file := withOrders(t, 1, 100)
	want := func(status int, user, call, stream string, body []byte) {
		t.Helper()
		method, name, _ := strings.Cut(call, " ")
		name, query, _ := strings.Cut(name, "?")
		address := o.HTTP + "/api/backup/" + name + "?" + query + "&from=0&to=1&incarnation=" + o.describe(stream).Incarnation
		login := harness.Anonymous
		if user != "" {
			login = harness.As(user, "secret")
		}
		answer := o.Request(method, address, body, login)
		harness.Must(t, answer.Err)
		same(t, user+" "+call, answer.Status, status)
	}
	for _, line := range []string{"user add ada", "user tags ada monitoring", "permission set ada / --read .*", "user add root", "user tags root administrator"} {
		o.run(line)
	}
	for _, call := range []string{"GET ready", "GET catalog", "GET stream", "GET room", "GET source", "POST probe", "POST begin", "GET cut", "GET chunks", "POST append", "POST finish", "POST fetch"} {
		want(401, "", call, "orders", nil)
		want(403, "ada", call, "orders", nil)
	}
	for _, call := range []string{"GET chunks", "GET cut", "POST fetch"} {
		want(409, "root", call, "orders", nil) // as from a caller before 0.10
	}
	want(200, "root", "GET chunks?"+backup.RecordsQuery, "orders", nil)
	want(400, "root", "POST fetch?"+backup.RecordsQuery, "orders", []byte("short"))
	want(200, "root", "GET cut?"+backup.RecordsQuery, "orders", nil)
	for query, status := range map[string]int{"node=nobody": 400, "epoch=x&node=" + o.describe("orders").Leader: 400, "epoch=99&lsn=1&node=" + o.describe("orders").Leader: 410} {
		want(status, "root", "GET cut?"+backup.RecordsQuery+"&"+query, "orders", nil)
	}

	batch := func(c archive.Chunk) []byte { return (&archive.Batch{Chunks: []archive.Chunk{c}}).Encode() }
	want(412, "root", "POST append", "orders", batch(oldChunk(1)))
	want(400, "root", "POST begin", "orders", []byte(`{"vhost":"/","name":"x"}`))
	writeOld(t, file, 2, "1h", archive.Batch{})
	o.killAt("append", 1, "stream import", file, "copy")
	for _, bad := range [][]byte{nil, batch(archive.Chunk{}), batch(oldChunk(101)), batch(oldChunk(100))[:30]} {
		want(400, "root", "POST append", "copy", bad)
	}

	// The command notices a message that is not the file's, and leaves the stream closed.
	other := oldChunk(100)
	other.Timestamp--
	want(204, "root", "POST append", "copy", batch(other))
	want(204, "root", "POST append", "copy", batch(other))
	o.expect(1, "the cluster holds", "stream import", file, "copy")
	o.wantClosed("copy")
}
