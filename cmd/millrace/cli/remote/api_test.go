package remote

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// If a node accepts connections but does not answer, the command says so. It does not suggest
// starting another node.
func TestCall_silence(t *testing.T) {
	t.Parallel()
	l, err := net.Listen("tcp", "localhost:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	a := API{Terminal: &terminal.Terminal{Getenv: func(string) string { return "" }}, Addr: "http://" + l.Addr().String(), Timeout: 100 * time.Millisecond}
	p := terminal.Explain(a.Call(context.Background(), "GET", "/api/v1/streams", nil, nil))
	if p.Code != terminal.Unreachable || p.Why != timeoutReason {
		t.Errorf("a silent port gives code %d because %q, want %d because %q", p.Code, p.Why, terminal.Unreachable, timeoutReason)
	}
	if try := strings.Join(p.Try, "\n"); strings.Contains(try, "millrace dev") || !strings.Contains(try, "--timeout") {
		t.Errorf("a silent port suggests %q", try)
	}
}

// Scripts rely on these exit codes.
func TestCall_exitCodesBehindAProxy(t *testing.T) {
	for name, c := range map[string]struct {
		status       int
		length, body string
		want         int
	}{
		"502":          {http.StatusBadGateway, "0", "", terminal.Failed},
		"503":          {http.StatusServiceUnavailable, "0", "", terminal.Unreachable},
		"504":          {http.StatusGatewayTimeout, "0", "", terminal.Unreachable},
		"missing body": {http.StatusOK, "100", "", terminal.Failed},
		"partial JSON": {http.StatusOK, "2", "[{", terminal.Failed},
	} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Length", c.length)
			w.WriteHeader(c.status)
			_, _ = io.WriteString(w, c.body)
		}))
		t.Cleanup(proxy.Close)
		a := API{Terminal: &terminal.Terminal{Getenv: func(string) string { return "" }}, Addr: proxy.URL, Timeout: time.Minute}
		if p := terminal.Explain(a.Call(t.Context(), "GET", "/api/v1/streams", nil, new(any))); p.Code != c.want {
			t.Errorf("%s: exit code %d, want %d: %v", name, p.Code, c.want, p)
		}
	}
}
