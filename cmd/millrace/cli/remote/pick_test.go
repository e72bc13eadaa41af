package remote

import (
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
	"github.com/millrace/millrace/internal/nettest"
)

// fakeNode answers calls with its name, and notes them.
type fakeNode struct {
	*httptest.Server
	mu    sync.Mutex
	calls []string
}

func newFakeNode(t *testing.T, name string, ready int, call http.HandlerFunc) *fakeNode {
	n := &fakeNode{}
	n.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/readyz" {
			w.WriteHeader(ready)
			return
		}
		if r.URL.Path == descriptionPath {
			_, _ = w.Write([]byte(floorField))
			return
		}
		n.mu.Lock()
		n.calls = append(n.calls, r.Method)
		n.mu.Unlock()
		if call != nil {
			call(w, r)
			return
		}
		_, _ = w.Write([]byte(`"` + name + `"`))
	}))
	t.Cleanup(n.Close)
	return n
}

func (n *fakeNode) got() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.calls)
}

// deadNode is the URL of a node that has ended.
func deadNode(t *testing.T) string {
	t.Helper()
	return "http://" + nettest.FreeAddress(t)
}

func apiOf(nodes ...string) *API {
	return &API{Terminal: &terminal.Terminal{Getenv: func(string) string { return "" }}, Addr: strings.Join(nodes, ", "), Timeout: 10 * time.Second}
}

func TestPick(t *testing.T) {
	t.Parallel()                                  // it waits for a node that hangs
	hung, err := net.Listen("tcp", "127.0.0.1:0") // nobody accepts
	if err != nil {
		t.Fatal(err)
	}
	defer hung.Close()
	first, second := newFakeNode(t, "first", 200, nil), newFakeNode(t, "second", 200, nil)
	unready := newFakeNode(t, "unready", 503, nil)
	rows := []struct {
		name  string
		nodes []string
		want  string
	}{
		{"the first is ready", []string{first.URL, second.URL}, "first"},
		{"the first is down", []string{deadNode(t), second.URL}, "second"},
		{"the first hangs", []string{"http://" + hung.Addr().String(), second.URL}, "second"},
		{"the first is not ready", []string{unready.URL, second.URL}, "second"},
		{"none is ready", []string{deadNode(t), unready.URL}, "unready"},
		{"one alone needs no probe", []string{unready.URL}, "unready"},
	}
	for _, r := range rows {
		var got string
		if err := apiOf(r.nodes...).Call(t.Context(), "GET", "/api/v1/status", nil, &got); err != nil || got != r.want {
			t.Errorf("%s: %q answered, %v; want %q", r.name, got, err, r.want)
		}
	}
	a, b := deadNode(t), deadNode(t)
	p := terminal.Explain(apiOf(a, b).Call(t.Context(), "GET", "/api/v1/status", nil, nil))
	if p.Code != terminal.Unreachable || !strings.Contains(p.What, a) || !strings.Contains(p.What, b) {
		t.Errorf("all are down: code %d, %s", p.Code, p.What)
	}
}

// A command switches to another node when its node stops.
func TestSend_nodeEndsMeanwhile(t *testing.T) {
	first, second := newFakeNode(t, "first", 200, nil), newFakeNode(t, "second", 200, nil)
	a := apiOf(first.URL, second.URL)
	var got string
	for _, want := range []string{"first", "second", "second"} {
		if err := a.Call(t.Context(), "PUT", "/api/v1/something", nil, &got); err != nil || got != want {
			t.Fatalf("%q answered, %v; want %q", got, err, want)
		}
		if want == "first" {
			first.CloseClientConnections()
			first.Close()
			a.client.CloseIdleConnections() // as if some time had passed
		}
	}
}

// A change whose response is lost may have been applied, so it is not retried on another node. A
// read is retried.
func TestSend_lostAnswer(t *testing.T) {
	hangUp := func(w http.ResponseWriter, _ *http.Request) {
		if conn, _, err := w.(http.Hijacker).Hijack(); err == nil {
			conn.Close()
		}
	}
	for _, method := range []string{"PUT", "POST", "DELETE"} {
		first, second := newFakeNode(t, "first", 200, hangUp), newFakeNode(t, "second", 200, nil)
		p := terminal.Explain(apiOf(first.URL, second.URL).Call(t.Context(), method, "/api/v1/streams", nil, nil))
		if p.Code != terminal.Unreachable || !strings.Contains(p.Why, "may have carried it out") {
			t.Errorf("%s: code %d, %s (%s)", method, p.Code, p.What, p.Why)
		}
		if calls := second.got(); len(calls) > 0 {
			t.Errorf("%s was repeated at another node: %v", method, calls)
		}
	}
	first, second := newFakeNode(t, "first", 200, hangUp), newFakeNode(t, "second", 200, nil)
	var got string
	if err := apiOf(first.URL, second.URL).Call(t.Context(), "GET", "/api/v1/streams", nil, &got); err != nil || got != "second" {
		t.Errorf("a question: %q answered, %v", got, err)
	}
}
