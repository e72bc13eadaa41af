//go:build cases

package backups

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/backup/archive"
	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// The tests of this file share one rule. A command that reports success has done what its user
// thinks. It says first what will not last or stays behind, and a dry run finds what the real run would.

func TestRestore_interruptedShowsAndFinishes(t *testing.T) {
	t.Parallel()
	o, folder := operator{t, harness.Start(t)}, t.TempDir()
	o.run("super create sales --partitions 2")
	o.fill("sales-0", 2, 100)
	o.run("user add ada --no-password")
	saved := o.report("backup", folder)
	o.run("super delete sales --yes")
	o.run("user delete ada --yes")

	o.killAt("append", 1, "restore", folder)
	o.expect(terminal.Degraded, "until their restore has finished", "status")
	remedy := rig.AwaitProblem(t, o.Node, "stream_restoring")
	remedy.Names("restore")
	o.expect(2, "until its restore or import has finished", "check stream sales-0")
	o.Request("GET", o.Management+"/api/queues/%2F/sales-0", nil).Want(t, 200, `"state":"down"`)

	o.expect(terminal.Degraded, "the backup lacks", "backup", folder)
	o.expect(terminal.Degraded, `"sales-0" in "/" is not in this backup, because it was still being restored`, "restore --dry-run --skip-existing", newestIn(t, folder))

	// A repeat that is killed after the last message still leaves its trace.
	o.killAt("catalog", 2, "restore --accept rights", folder)
	o.expect(terminal.Degraded, "still being restored", "backup", folder)
	repeat := o.report("restore --accept rights", folder)
	same(t, "backup", repeat.Backup, saved.Backup)
	same(t, "R3: digests", repeat.digests(), saved.digests())
	o.expect(0, "ada", "user list")
	remedy.Ends()
	o.run("status")
}

func newestIn(t *testing.T, folder string) string {
	paths, err := filepath.Glob(filepath.Join(folder, "0*"))
	harness.Must(t, err)
	return paths[len(paths)-1]
}

// A restore and an undelete keep a long binding key. They also keep bindings apart that look alike
// as text.
func TestRestore_longAndAlikeBindings(t *testing.T) {
	o, folder := withOrders(t, 0, 0)
	conn, long := o.connect(), strings.Repeat("k", 256)
	harness.Must(t, conn.CreateSuperStream(t.Context(), "sales", []string{"long", "a (b", "a"}, []string{long, "c", "b (c"}, nil))
	o.run("backup", folder)
	o.run("restore --only sales --into-vhost new", folder)
	o.expect(0, "long\na (b\na\n", "super describe sales --vhost new -o name")
	o.run("stream delete long --yes")
	o.run("stream undelete long")
	o.expect(0, "long\n", "super route sales --routing key", long)
}

// A key that changed at its creation would route nothing.
func TestBindingKeys_mustBeUTF8(t *testing.T) {
	o, _ := withOrders(t, 0, 0)
	o.run("super create sales --partitions 1")
	if err := o.connect().CreateSuperStream(t.Context(), "bad", []string{"bad-0"}, []string{"\xff"}, nil); err == nil {
		t.Error("the stream port takes the key")
	}
	o.expect(2, "not UTF-8", "super create bad --binding-keys", "\xff")
	o.expect(2, "not UTF-8", "stream create bad --vhost", "\xff")
	for key, cause := range map[string]string{"\xff": "UTF-8", `\udcff`: "surrogate"} {
		for _, call := range []struct{ port, path, body string }{
			{o.HTTP, "/api/v1/super-streams", `{"name": "bad", "binding_keys": ["KEY"]}`},
			{o.Management, "/api/bindings/%2F/e/sales/q/orders", `{"routing_key": "KEY"}`},
			{o.Management, "/api/definitions", `{"bindings": [{"source": "sales", "destination": "orders", "routing_key": "KEY"}]}`},
		} {
			body := json.RawMessage(strings.Replace(call.body, "KEY", key, 1))
			if err := (&harness.Node{HTTP: call.port}).Call("POST", call.path, body, nil); err == nil || !strings.Contains(err.Error(), cause) {
				t.Errorf("%s with %q: %v", call.path, key, err)
			}
		}
	}
	same(t, "streams", o.run("stream list -o name"), "orders\nsales-0\n")
}

func TestRestore_refusedEntryCostsOnlyItself(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	for _, line := range []string{"super create sales --partitions 2", "vhost add new", "vhost limit set new --max-queues 2"} {
		o.run(line)
	}
	o.run("backup", folder)
	const restore = "restore --only-vhost / --into-vhost new --accept rights"
	o.expect(terminal.Failed, `refuses stream "sales-1"`, restore+" --dry-run", folder)
	o.expect(terminal.Failed, `refuses stream "sales-1"`, restore, folder)
	same(t, "streams", o.run("stream list --vhost new -o name"), "orders\nsales-0\n")
	same(t, "super streams", o.run("super list --vhost new -o name"), "")
	o.run("vhost limit clear new")
	o.run(restore, folder)
	same(t, "partitions", o.run("super describe sales --vhost new -o name"), "sales-0\nsales-1\n")
}

// behindProxy returns the node as it is seen through a proxy that limits bodies, as nginx does.
func (o operator) behindProxy(bodyBytesMax int64) operator {
	target, err := url.Parse(o.HTTP)
	harness.Must(o.t, err)
	relay := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength <= bodyBytesMax {
			relay.ServeHTTP(w, r)
			return
		}
		_, _ = io.Copy(io.Discard, r.Body) // the command may be gone
		http.Error(w, "<html>413 Request Entity Too Large</html>", http.StatusRequestEntityTooLarge)
	}))
	o.t.Cleanup(proxy.Close)
	return operator{o.t, &harness.Node{HTTP: proxy.URL}}
}

func TestRestore_throughAProxyWithALimit(t *testing.T) {
	o, folder := withOrders(t, 10, 256<<10)
	saved := o.report("backup", folder)
	same(t, "R3: digest", o.behindProxy(1<<20).report("restore --only orders --as copy", folder).Streams[0].Digest, saved.Streams[0].Digest)
	o.behindProxy(128<<10).expect(terminal.Failed, "client_max_body_size", "restore --only orders --as other --dry-run", folder)

	var end archive.Batch
	for i := range 500 {
		end.Offsets = append(end.Offsets, archive.Offset{ConsumerName: fmt.Sprintf("%0255d", i), Offset: 100})
	}
	writeOld(t, folder+".export", 1, "1h", end)
	o.behindProxy(64<<10).expect(0, "500 stored offsets", "stream import", folder+".export", "many")
}

func TestBackup_refusesAPathElsewhere(t *testing.T) {
	o, _ := withOrders(t, 0, 0)
	for _, line := range []string{"backup s3://bucket/x", "backup ops@host:/backups", "backup -", "restore gs://x", "stream export orders s3://x", "stream import https://x a"} {
		o.expect(terminal.BadUsage, " is not a ", line+" --dry-run")
	}
	o.run("backup ./s3:/x --dry-run")
}

func TestBackup_needsNoPermission(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	for _, line := range []string{"vhost add shop", "stream create carts --vhost shop", "permission clear guest shop", "permission clear guest"} {
		o.run(line)
	}
	o.expect(0, "saved 2 streams, 1 message", "backup", folder)
}

func TestDeleteVHost_nowPurgesEarlierDeletions(t *testing.T) {
	o, _ := withOrders(t, 0, 0)
	for _, line := range []string{"vhost add shop", "stream create carts --vhost shop", "stream delete carts --vhost shop --yes", "stream delete orders --yes"} {
		o.run(line)
	}
	shown := o.run("vhost delete shop --now --dry-run")
	o.run("vhost delete shop --now --yes")
	same(t, "deleted streams", o.run("stream deleted -o name"), "orders\n")
	same(t, "dry run", shown, "would delete virtual host shop with 0 streams and 1 deleted stream\n")
	rig.Retry(t, waitTimeout, func() error {
		if folders, _ := filepath.Glob(filepath.Join(o.DataDir, "streams", "*")); len(folders) != 1 {
			return errors.New("want only the folder of orders, got " + strings.Join(folders, ", "))
		}
		return nil
	})
}

func TestTimes_thatCantBeMeant(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	o.run("backup", folder)
	now := time.Now()
	seconds, micros := fmt.Sprint("@", now.Unix()), fmt.Sprint("@", now.UnixMicro())
	o.expect(terminal.BadUsage, "milliseconds since 1970, not seconds", "restore --only orders --as copy --until "+seconds, folder)
	o.expect(terminal.BadUsage, "in the future", "restore --only orders --as copy --until @2099-01-01T00:00:00Z", folder)
	o.expect(terminal.BadUsage, "in the future", "stream trim orders --yes --before @2099-01-01T00:00:00Z")
	o.expect(terminal.BadUsage, "not microseconds", "stream trim orders --yes --before", micros)
	o.expect(terminal.BadUsage, "not microseconds", "tracking set orders billing", micros)
}

func TestChanges_sayWhatStays(t *testing.T) {
	o, _ := withOrders(t, 0, 0)
	o.run("stream delete orders --yes")
	o.run("stream create orders")
	o.expect(0, "1 earlier stream with the same name", "stream delete orders --now --dry-run")

	conn := o.connect()
	_, err := conn.Subscribe(t.Context(), client.ConsumerConfig{
		Stream: "orders", Offset: wire.FromOffset(0), Properties: map[string]string{"name": "billing"}, Deliver: func(*client.Delivery) {},
	})
	harness.Must(t, err)
	o.run("tracking set orders audit 0")
	for _, line := range []string{"tracking set orders billing 0", "tracking copy orders audit billing", "tracking delete orders billing --dry-run"} {
		o.expect(terminal.Conflict, "--accept connected", line)
		o.expect(0, "", line, "--force")
	}
	o.fill("orders", 1, 100)
	_, err = conn.DeclarePublisher(t.Context(), client.PublisherConfig{Stream: "orders", Reference: filler})
	harness.Must(t, err)
	o.expect(terminal.Conflict, "close the publisher", "tracking delete orders --kind writer --dry-run", filler)

	o.run("user add ada --tags monitoring")
	for _, line := range []string{"stream delete orders", "vhost delete /", "tracking delete orders audit"} {
		args := append([]string{"MILLRACE_PASSWORD=secret"}, strings.Fields(line+" --dry-run --user ada --addr "+o.HTTP)...)
		same(t, line, harness.StartCommand(t, nil, args...).Wait(waitTimeout), terminal.NotAllowed)
	}
	o.expect(0, "open connection", "user passwd guest")
}

func TestChanges_sayWhatALostNodeKeeps(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	o := operator{t, c.MetaLeader()}
	o.run("stream create lone --replicas 1 --leader-locator client-local")
	o.run("stream create orders")
	o.run("stream delete lone --yes")
	o.expect(terminal.BadUsage, "1 deleted stream may be purged (lone)", "cluster remove", o.Name)
	folder := t.TempDir()
	o.run("backup", folder)
	down := c.Others(o.Node)[0]
	down.Kill()
	rig.Retry(t, waitTimeout, func() error {
		var members struct{ Problems json.RawMessage }
		if err := o.Call("GET", "/api/v1/cluster", nil, &members); err != nil || !strings.Contains(string(members.Problems), "down: ") {
			return errors.Join(err, errors.New("no node is down"))
		}
		return nil
	})
	o.expect(0, down.Name+" is down, so its copies", "stream delete orders --now --dry-run")
	restore := start(t, o.HTTP, "restore --only orders --as copy --dry-run", folder)
	same(t, "exit code", restore.Wait(waitTimeout), 0)
	same(t, "notes", restore.Err(), "note: the free space of "+down.Name+" is unknown, because it does not answer\n")
}

func TestUndelete_saysWhatMaxAgeDeletes(t *testing.T) {
	o, _ := withOrders(t, 0, 0)
	o.run("stream create brief --max-age 1s")
	o.run("stream retention orders --set max-age=7d")
	o.run("policy set cap ^brief$ --operator --max-age 1s")
	o.run("stream delete brief --yes")
	o.run("policy delete cap --operator")
	o.run("stream delete orders --yes")
	o.expect(0, "max-age 7d applies again", "stream undelete orders")
	rig.Retry(t, waitTimeout, func() error {
		if start(t, o.HTTP, "stream undelete brief --dry-run").Wait(waitTimeout) != terminal.Unsafe {
			return errors.New("the undelete is not refused")
		}
		return nil
	})
	o.expect(terminal.Unsafe, "--lift-max-age", "stream undelete brief")
	o.run("stream undelete brief --dry-run --shorten-retention")
	o.run("policy set cap ^brief$ --operator --max-age 1s")
	o.expect(terminal.Unsafe, `operator policy "cap"`, "stream undelete brief --lift-max-age")
	o.run("policy delete cap --operator")
	o.run("stream undelete brief --lift-max-age")
	o.expect(0, "none: nothing is ever deleted", "stream retention brief")
}
