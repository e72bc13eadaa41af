package node

import (
	"net"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/node/config"
)

func TestServeHTTP_boundsHeaders(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	n := newNode(new(systemSockets), config.Dev(), "test", hclog.NewNullLogger())
	n.http.serve(admission.NewHTTPGuard(16, admission.NewBudget(1<<20)), http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), []net.Listener{l})
	t.Cleanup(func() {
		n.http.servers[0].Close()
		n.tasks.wait()
	})
	for bytes, want := range map[int]int{admission.HeaderBytesMax / 2: http.StatusOK, admission.HeaderBytesMax + 8<<10: http.StatusRequestHeaderFieldsTooLarge} {
		req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+l.Addr().String(), nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("X-Long", strings.Repeat("x", bytes))
		res, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		res.Body.Close()
		if res.StatusCode != want {
			t.Errorf("%d bytes of headers: %d, want %d", bytes, res.StatusCode, want)
		}
	}
}
