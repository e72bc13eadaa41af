package remote

import (
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

// describingNode serves a description of its API, and fails the test if it gets a change.
func describingNode(t *testing.T, status int, description string) string {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Method != http.MethodGet {
			t.Errorf("the node has got %s %s", r.Method, r.URL)
		}
		if r.URL.Path == descriptionPath {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, description)
		}
	}))
	t.Cleanup(node.Close)
	return node.URL
}

func TestCall_changesOnlyANodeThatIsNewEnough(t *testing.T) {
	for name, row := range map[string]struct {
		status      int
		description string
		want        error // nil is any failure
	}{
		"an old node":       {http.StatusOK, "openapi: 3.1.0", ErrOldNode},
		"a starting node":   {http.StatusServiceUnavailable, `{"code": "not_ready", "message": "n1 is not ready"}`, ErrNotReady},
		"a failing proxy":   {http.StatusBadGateway, "", ErrAnswerLost},
		"a refusing proxy":  {http.StatusForbidden, "", nil},
		"some other server": {http.StatusOK, "<html>", nil},
	} {
		a := apiOf(describingNode(t, row.status, row.description))
		for range 2 {
			err := a.Call(t.Context(), "DELETE", "/api/v1/users/app?dry_run=true", nil, nil)
			if err == nil || row.want != nil && !errors.Is(err, row.want) {
				t.Errorf("%s: got %v, want %v", name, err, row.want)
			}
		}
		if err := a.Call(t.Context(), "GET", "/api/v1/users", nil, nil); err != nil {
			t.Errorf("%s: a read fails: %v", name, err)
		}
	}
}

func TestCall_checksTheNextNodeToo(t *testing.T) {
	first := newFakeNode(t, "first", http.StatusOK, nil)
	a := apiOf(first.URL, describingNode(t, http.StatusOK, "openapi: 3.1.0"))
	if err := a.Call(t.Context(), "PUT", "/api/v1/something", nil, nil); err != nil {
		t.Fatal(err)
	}
	first.Close()
	a.client.CloseIdleConnections()
	if err := a.Call(t.Context(), "PUT", "/api/v1/something", nil, nil); !errors.Is(err, ErrOldNode) {
		t.Errorf("the change at the second node ends with %v", err)
	}
}
