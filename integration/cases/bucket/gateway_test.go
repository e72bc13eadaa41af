//go:build cases

package bucket

import (
	"crypto/tls"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/bucket/layout"
	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/internal/usertext"
)

// A gateway acknowledges uploads without passing them on. The messages stay on the disk until the store has them.
func TestGateway_evictsOnlyAfterAProvenUpload(t *testing.T) {
	t.Parallel()
	evictsOnlyWhatIsProven(t, objectstest.NewServer(t).Config)
}

func evictsOnlyWhatIsProven(t *testing.T, store objects.Config) {
	var dropping, maintenance atomic.Bool
	var dropped atomic.Int32
	s := startSaver(t, behindGateway(t, store, func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		switch {
		case maintenance.Load():
			objectstest.Pages["maintenance"](w, r, store)
		case dropping.Load() && r.Method == http.MethodPut && strings.Contains(r.URL.Path, layout.PartsPrefix):
			dropped.Add(1)
			objectstest.Pages["empty"](w, r, store)
		default:
			store.ServeHTTP(w, r)
		}
	}), smallDisk...)
	orders := s.create("orders")
	dropping.Store(true)
	s.Units("orders", 8)
	rig.Eventually(t, "repeated uploads, or an eviction", func() bool { return dropped.Load() >= 4 || s.Describe("orders").History.Messages > 0 })
	if evicted := s.Describe("orders").History.Messages; evicted > 0 {
		t.Fatalf("V1: %d messages have left the disk, and the store has none", evicted)
	}
	dropping.Store(false)
	s.awaitHistory(s.Node, "orders")

	maintenance.Store(true)
	if result := s.Node.Run(t, "bucket", "verify"); result.Code == 0 || !strings.Contains(result.Err, "not S3's") {
		t.Errorf("a page passes for a list: %+v", result)
	}
	maintenance.Store(false)
	s.run(0, "bucket verify --read")
	s.wantWhole(s.Node, "orders", 0)
	s.wantSaved("orders", orders)
}

// behindGateway reaches a store through a reverse proxy on loopback.
func behindGateway(t *testing.T, config objects.Config, gateway objectstest.Interceptor) objects.Config {
	target, err := url.Parse(config.Endpoint)
	harness.Must(t, err)
	authorities, err := usertext.Authorities(config.CA)
	harness.Must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(target) // it keeps the host, which the signature covers
	proxy.Transport = &http.Transport{TLSClientConfig: &tls.Config{RootCAs: authorities}, DisableCompression: true}
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { gateway(w, r, proxy) }))
	t.Cleanup(server.Close)
	config.Endpoint = server.URL
	config.CA = ""
	return config
}
