package objects_test

import (
	"errors"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
)

func isList(r *http.Request) bool { return r.URL.Query().Has("list-type") }

// No page of a gateway counts as a success or as a missing object, even while lists still reach the store.
func TestS3_pagesOfGateways(t *testing.T) {
	t.Parallel()
	var group sync.WaitGroup // the subtests only wait between attempts, so all run at once
	defer group.Wait()
	for name, page := range objectstest.Pages {
		test := func(t *testing.T) {
			ctx, server := t.Context(), objectstest.NewServer(t)
			s := objectstest.Open(t, server.Config)
			must(t, s.Put(ctx, "old", []byte(strings.Repeat("0123456789", 100))))
			calls := map[string]func() error{
				"put":         func() error { return s.Put(ctx, "new", []byte("data")) },
				"get":         func() error { _, err := read(ctx, s, "old", 0, objects.ToEnd); return err },
				"get a start": func() error { _, err := read(ctx, s, "old", 2, 5); return err },
				"get an end":  func() error { _, err := read(ctx, s, "old", 900, 5); return err },
				"copy":        func() error { return s.Copy(ctx, "old", "new") },
				"delete":      func() error { return s.Delete(ctx, "old") },
				"expiry":      func() error { _, err := s.ExpiryOf(ctx, "old"); return err },
			}
			server.Intercept(objectstest.Only(func(r *http.Request) bool { return !isList(r) }, page))
			wantDoubt(t, calls)
			calls["list"] = func() error { _, err := keys(ctx, s, "", "", 0); return err }
			server.Intercept(page)
			wantDoubt(t, calls)
			if got := s.Warnings(ctx); len(got) != 2 {
				t.Errorf("the bucket's settings count as checked: %q", got)
			}
			server.Intercept(objectstest.Only(func(r *http.Request) bool { return r.Method == http.MethodPut }, page))
			wantDoubt(t, map[string]func() error{"put alone": calls["put"]})
		}
		group.Go(func() { t.Run(name, test) })
	}
}

func wantDoubt(t *testing.T, calls map[string]func() error) {
	t.Helper()
	var group sync.WaitGroup
	for name, call := range calls {
		group.Go(func() {
			if err := call(); err == nil || errors.Is(err, objects.ErrNotFound) {
				t.Errorf("%s: %v", name, err)
			}
		})
	}
	group.Wait()
}

// The library keeps the region that it has been told, so a page must not pass for that answer either.
func TestS3_repeatsAfterAPage(t *testing.T) {
	t.Setenv("AWS_REGION", "")
	server := objectstest.NewServer(t)
	must(t, objectstest.Open(t, server.Config).Put(t.Context(), "key", nil))
	var requests atomic.Int32
	server.Intercept(objectstest.Only(func(*http.Request) bool { return requests.Add(1)%2 == 1 }, objectstest.Pages["maintenance"]))
	config := server.Config
	config.Region = ""
	if got, err := keys(t.Context(), objectstest.Open(t, config), "", "", 0); err != nil || len(got) != 1 || requests.Load() != 4 {
		t.Errorf("%q after %d requests: %v", got, requests.Load(), err)
	}
}

// A correct store may lack Amazon's headers and ETags, have objects of any content type, and stand behind a
// gateway that replaces its error pages.
func TestS3_plainStore(t *testing.T) {
	t.Setenv("AWS_REGION", "")
	server := objectstest.NewServer(t)
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		if r.URL.Query().Has("location") { // as SeaweedFS answers
			_, _ = io.WriteString(w, "<CreateBucketConfiguration><LocationConstraint></LocationConstraint></CreateBucketConfiguration>")
			return
		}
		answer := httptest.NewRecorder()
		store.ServeHTTP(answer, r)
		if answer.Code >= http.StatusBadRequest {
			http.Error(w, "Sorry", answer.Code)
			return
		}
		maps.Copy(w.Header(), answer.Header())
		maps.DeleteFunc(w.Header(), func(name string, _ []string) bool { return strings.HasPrefix(strings.ToLower(name), "x-amz") })
		w.Header().Set("ETag", `"opaque"`)
		w.Header().Set("Content-Type", "text/plain")
		w.WriteHeader(answer.Code)
		_, _ = answer.Body.WriteTo(w)
	})
	config := server.Config
	config.Region = ""
	s := objectstest.Open(t, config)
	must(t, objects.Check(t.Context(), s))
	must(t, s.Put(t.Context(), "key", []byte("data")))
	if got, err := read(t.Context(), s, "key", 4, 1); got != "" || err != nil {
		t.Errorf("beyond the end: %q, %v", got, err)
	}
	if _, err := s.ExpiryOf(t.Context(), "ke"); !errors.Is(err, objects.ErrNotFound) {
		t.Errorf("the expiry of a missing object: %v", err)
	}
}
