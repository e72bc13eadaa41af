package remote

import (
	"context"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/cmd/millrace/cli/terminal"
)

// TestCall_redirects checks that a command follows only redirects that keep the request's meaning.
func TestCall_redirects(t *testing.T) {
	reached := ""
	end := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, req *http.Request) {
		reached = req.Method + " " + req.URL.RequestURI()
		_, _ = w.Write([]byte("{}"))
	}))
	defer end.Close()
	for _, c := range []struct {
		method, path, to string
		status           int
		follows          bool
		try              string
	}{
		{"GET", "/api/v1/users?a=b", "/api/v1/users?a=b", http.StatusMovedPermanently, true, ""},
		{"GET", "/api/v1/users?x=y", "/api/v1/streams?x=y", http.StatusTemporaryRedirect, false, ""},
		{"GET", "/api/v1/users?a=b", "/api/v1/users", http.StatusFound, false, ""},
		{"DELETE", "/api/v1/user?user=x", "/api/v1/user?user=x&accept=", http.StatusPermanentRedirect, false, "--addr " + end.URL},
		{"DELETE", "/api/v1/user?user=x", "/api/v1/user?user=y&accept=", http.StatusTemporaryRedirect, false, ""},
		{"POST", "/api/v1/users", "/api/v1/users?accept=", http.StatusSeeOther, false, "--addr " + end.URL},
		{"PUT", "/api/v1/user?user=x", "/api/v1/user?user=x&accept=", http.StatusMovedPermanently, false, "--addr " + end.URL},
	} {
		reached = ""
		routes := http.NewServeMux()
		routes.Handle("/", http.RedirectHandler(end.URL+c.to, c.status))
		routes.HandleFunc(descriptionPath, func(w http.ResponseWriter, _ *http.Request) { _, _ = w.Write([]byte(floorField)) })
		way := httptest.NewServer(routes)
		a := API{Terminal: &terminal.Terminal{Getenv: func(string) string { return "" }}, Addr: way.URL, Timeout: 10 * time.Second}
		err := a.Call(context.Background(), c.method, c.path, nil, nil)
		way.Close()
		if c.follows {
			if err != nil || reached != c.method+" "+c.to {
				t.Errorf("%s %s: reached %q, error %v; want it to follow to %s", c.method, c.path, reached, err, c.to)
			}
			continue
		}
		if err == nil || reached != "" {
			t.Errorf("%s %s: reached %q, error %v; want a refusal that reaches nothing", c.method, c.path, reached, err)
			continue
		}
		p := terminal.Explain(err)
		if try := strings.Join(p.Try, "\n"); p.Code != terminal.Failed || try != c.try || !strings.Contains(p.What, end.URL+c.to) {
			t.Errorf("%s %s: code %d, %q, try %q; want %d, the address %s and %q", c.method, c.path, p.Code, p.What, try, terminal.Failed, end.URL+c.to, c.try)
		}
	}
}
