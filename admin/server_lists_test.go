package admin

import (
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/admin/router"
	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/cluster/catalog"
)

// One large list of a user is made at a time, and a small answer does not wait for them.
func TestLists_largeOnesTakeTurns(t *testing.T) {
	t.Parallel()
	const callers, items = 2 * answersAtOnce, 5000
	var making atomic.Int32
	goOn := make(chan struct{})
	s := newFixture(t).server()
	s.Extend(NewRoute("GET", "/large", Tenant, func(r *Request) (any, error) {
		ctx, cancel := context.WithTimeout(r.Context(), time.Nanosecond) // the wait must outlast it
		defer cancel()
		r.Request = r.WithContext(ctx)
		if err := r.Reserve(100 << 20); err != nil {
			return nil, err
		}
		<-goOn
		if n := making.Add(1); n > 1 {
			t.Errorf("%d lists are made at once", n)
		}
		return List{items, func(i int) any {
			if i == items-1 {
				making.Add(-1)
			}
			return Binding{Key: "<k>"}
		}}, nil
	}))
	memory := admission.NewBudget(32 << 20)
	guard := admission.NewHTTPGuard(1000, memory)
	server := httptest.NewUnstartedServer(nil)
	server.Config = guard.Server(s.Handler(), nil)
	server.Listener = guard.Listen([]net.Listener{server.Listener})[0]
	server.Start()
	defer server.Close()
	get := func(path string) []byte {
		res, err := http.Get(strings.Replace(server.URL, "://", "://watcher:secret@", 1) + path)
		if err != nil {
			t.Error(err)
			return nil
		}
		defer res.Body.Close()
		body, _ := io.ReadAll(res.Body) // the caller checks it
		return body
	}
	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			var list []Binding
			if err := json.Unmarshal(get("/large"), &list); err != nil || len(list) != items {
				t.Errorf("got %d items: %v", len(list), err)
			}
		})
	}
	(&fixture{t: t}).until("the others wait", func() bool { return memory.Waiting() == callers-1 })
	if answer := get("/api/v1/bindings"); string(answer) != "[]\n" {
		t.Errorf("a small list is %q", answer)
	}
	close(goOn)
	all.Wait()
}

// largestWrite keeps what is written, and the size of the largest piece.
type largestWrite struct {
	*httptest.ResponseRecorder
	largest int
}

func (w *largestWrite) Write(p []byte) (int, error) {
	w.largest = max(w.largest, len(p))
	return w.ResponseRecorder.Write(p)
}

func TestLists_areWrittenItemByItem(t *testing.T) {
	list := make([]Binding, 5000)
	list[7].Key = "<k>"
	whole, w := httptest.NewRecorder(), &largestWrite{ResponseRecorder: httptest.NewRecorder()}
	writeJSON(whole, http.StatusOK, list)
	(&Request{writer: w, share: &memoryShare{reserved: true}}).writeResult(list)
	if w.Body.String() != whole.Body.String() || w.largest > 2*listPieceBytes {
		t.Errorf("got %d bytes of %d, with a piece of %d", w.Body.Len(), whole.Body.Len(), w.largest)
	}
}

func TestHandlers_unknownNamesCauseNoPanic(t *testing.T) {
	t.Parallel()
	h := newFixture(t)
	h.must(h.do(&catalog.CreateVHost{Name: "own"}))
	h.create("own", "mine", nil)
	s := h.server()
	var log strings.Builder
	s.log = hclog.New(&hclog.LoggerOptions{Output: &log, Level: hclog.Error})
	routes := s.routes
	s.Extend(NewRoute("GET", "/bug", Anyone, func(r *Request) (any, error) { return r.stream.Name, nil }))
	handler := s.Handler()
	for _, r := range routes {
		for _, names := range [][2]string{{"typo", "typo"}, {"own", "typo"}} {
			path := router.Fill(r.Path, nameIn(names[0], names[1]))
			for _, query := range []string{"", "vhost", "exchange", "stream", "user", "node", "partition"} {
				if query != "" {
					query = "?" + query + "=typo"
				}
				call(t, handler, "root", r.Method, path+query, map[string]any{})
			}
		}
	}
	if log.Len() > 0 {
		t.Fatal(log.String())
	}
	if res, _ := call(t, handler, "", "GET", "/bug", nil); res.StatusCode != 500 || !strings.Contains(log.String(), "server_lists_test.go") {
		t.Errorf("a panic gives status %d, and the log has %q", res.StatusCode, log.String())
	}
}
