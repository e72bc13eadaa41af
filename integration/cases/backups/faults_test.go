//go:build cases

package backups

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
)

func TestBackup_skipsNamedStreams(t *testing.T) {
	t.Parallel()
	c, folder := harness.StartCluster(t, 3), t.TempDir()
	o := operator{t, c.Nodes[0]}
	harness.Must(t, o.connect().Create(t.Context(), "lost", map[string]string{"initial-cluster-size": "1"}))
	holder := c.Leader("lost")
	o.Node = c.Others(holder)[0]
	for _, line := range []string{"vhost add shop", "stream create lost --vhost shop", "stream create secret --vhost shop"} {
		o.run(line)
	}
	holder.Stop()
	o.expect(0, `no stream "typo"`, "backup --dry-run --skip-stream shop/secret --skip-stream lost --skip-stream typo", folder)
	o.expect(terminal.Unreachable, "--skip-stream lost", "backup --timeout 2s --skip-stream shop/secret --skip-stream shop/lost", folder)
	o.expect(terminal.NotFound, "no complete backup", "restore --dry-run", folder)
	o.expect(0, "saved 1 stream", "backup --skip-stream shop/secret --skip-stream lost", folder)
	o.expect(0, `"lost" in "/" is not in this backup`, "restore --dry-run --skip-existing", folder)
	o.expect(terminal.NotFound, "--skip-stream", "restore --only lost --as copy", folder)
}

func TestBackup_retriesAfterAProxyFails(t *testing.T) {
	o, folder := withOrders(t, 1, 100)
	target, err := url.Parse(o.HTTP)
	harness.Must(t, err)
	relay := httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(target) }}
	for name, fail := range map[string]func(http.ResponseWriter){
		"502":          func(w http.ResponseWriter) { w.WriteHeader(http.StatusBadGateway) },
		"504":          func(w http.ResponseWriter) { w.WriteHeader(http.StatusGatewayTimeout) },
		"missing body": func(w http.ResponseWriter) { w.Header().Set("Content-Length", "100") },
		"partial JSON": func(w http.ResponseWriter) { _, _ = io.WriteString(w, `{"streams":[`) },
	} {
		t.Run(name, func(t *testing.T) {
			var failed atomic.Bool
			proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.HasSuffix(r.URL.Path, "/catalog") && !failed.Swap(true) {
					fail(w)
					return
				}
				relay.ServeHTTP(w, r)
			}))
			defer proxy.Close()
			same(t, "streams", len(reportOf(t, start(t, proxy.URL, "backup -o json", folder)).Streams), 1)
		})
	}
}

func TestImport_refusesChangesUntilItEnds(t *testing.T) {
	o, file := withOrders(t, 6, 256<<10)
	o.run("tracking set orders billing 2")
	o.run("stream export orders", file)
	command, release := o.holdAt("finish", 1, "stream import", file, "copy")
	for _, line := range []string{
		"tracking set copy billing 3 --yes", "tracking copy copy billing audit", "tracking delete copy billing --yes",
		"tracking expire copy --older-than 1s --yes", "stream trim copy --before 5 --yes",
	} {
		o.expect(terminal.Unsafe, "being restored", line)
	}
	release()
	reportOf(t, command)
	same(t, "V13: stored offset", o.storedOffset("copy", "billing"), 2)
	o.run("tracking set copy billing 3 --yes")
}

// A node sends a large chunk without a check if a reader has recently verified its whole block
// of the file. So the segment must span several blocks.
func TestExport_startsTheRepairOfDamage(t *testing.T) {
	t.Parallel()
	c, file := harness.StartCluster(t, 2), filepath.Join(t.TempDir(), "file")
	o := operator{t, c.Nodes[0]}
	harness.Must(t, o.connect().Create(t.Context(), "orders", map[string]string{"stream-max-segment-size-bytes": "3000000"}))
	o.fill("orders", 14, 256<<10)
	for _, n := range c.Nodes { // a restart empties the caches
		n.Stop()
	}
	c.Restart(c.Nodes...)
	saved := o.report("stream export orders", file)
	o.Node = c.Leader("orders")
	segment := o.Segments()[0]
	f, err := os.OpenFile(segment, os.O_WRONLY, 0)
	harness.Must(t, err)
	_, err = f.WriteAt([]byte("damage"), 1400<<10)
	harness.Must(t, errors.Join(err, f.Close()))

	o.expect(terminal.Failed, "damaged", "stream export --overwrite orders", file)
	rig.Retry(t, waitTimeout, func() error {
		if !strings.Contains(o.Log(), "a damaged segment was fetched") {
			return fmt.Errorf("%s is not repaired", segment)
		}
		return nil
	})
	same(t, "R3: digest", o.report("stream export --overwrite orders", file).Digest, saved.Digest)
}

func TestImport_refillsAnEmptiedReplica(t *testing.T) {
	old, file := withOrders(t, 8, 256<<10)
	old.run("stream trim orders --before 5 --yes")
	saved := old.report("stream export orders", file)
	same(t, "the first offset is above 0", saved.First > 0, true)
	c := harness.StartCluster(t, 3)
	operator{t, c.Nodes[0]}.run("stream import", file, "orders")
	rig.Retry(t, waitTimeout, func() error { return c.AwaitLevel("orders") })
	emptied := c.Leader("orders")
	emptied.Kill()
	harness.Must(t, os.RemoveAll(emptied.DataDir))
	c.Restart(emptied)
	rig.Retry(t, waitTimeout, func() error { return c.AwaitLevel("orders") })
	same(t, "R3: chunks", operator{t, emptied}.consume("orders", saved.Next, nil), old.consume("orders", saved.Next, nil))
	same(t, "the node has its own segments", len(emptied.Segments()) > 0, true)
}
