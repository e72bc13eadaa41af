package objects_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/bucket/objects"
	"github.com/millrace/millrace/bucket/objects/objectstest"
)

// exercise makes each kind of request in every round, and checks the answers.
func exercise(t *testing.T, s objects.Store, rounds int) {
	t.Helper()
	ctx, text := t.Context(), fmt.Sprint(slices.Repeat([]int{1, 22, 333, 4444, 5}, 50))
	var all []string
	for i := range rounds {
		key := fmt.Sprintf("a/%04d", i)
		all = append(all, key)
		must(t, errors.Join(s.Put(ctx, "new", []byte(text)), s.Copy(ctx, "new", key), s.Delete(ctx, "new")))
		for _, length := range []int64{100, 300, objects.ToEnd} {
			want := text[7:]
			if length != objects.ToEnd {
				want = want[:length]
			}
			if got, err := read(ctx, s, key, 7, length); err != nil || got != want {
				t.Fatalf("%d bytes of %s: %q, %v", length, key, got, err)
			}
		}
		for _, limit := range []int{0, 2, 5} {
			want := all
			if limit > 0 {
				want = all[:min(limit, len(all))]
			}
			if got, err := keys(ctx, s, "", "", limit); err != nil || !slices.Equal(got, want) {
				t.Fatalf("a list of %d: %q, %v", limit, got, err)
			}
		}
	}
}

func TestRetrying_outlastsFailures(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		exercise(t, objects.Retrying(objectstest.Flaky(new(objectstest.Memory), 15, 1)), 300)
	})
	server := objectstest.NewServer(t)
	server.Intercept(objectstest.FailPercent(15, 1))
	s := objectstest.Open(t, server.Config)
	exercise(t, s, 30)
	for kind := range objects.Kinds {
		if s.Failures[kind].Load() == 0 {
			t.Errorf("no %s has failed", kind)
		}
	}
}

// slowFailure fails each deletion after 3 s.
type slowFailure struct{ objects.Store }

func (slowFailure) Delete(context.Context, string) error {
	time.Sleep(3 * time.Second)
	return objectstest.ErrFlaky
}

func TestRetrying_isBounded(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		counted := &objects.Checked{Store: slowFailure{}}
		if err := objects.Retrying(counted).Delete(t.Context(), "key"); err == nil || counted.Requests[objects.Delete].Load() != 2 {
			t.Errorf("%d slow deletions: %v", counted.Requests[objects.Delete].Load(), err)
		}
	})
	server := objectstest.NewServer(t)
	for status, want := range map[int]uint64{http.StatusServiceUnavailable: 6, http.StatusTooManyRequests: 6, http.StatusForbidden: 1, http.StatusNotFound: 1} {
		server.Intercept(func(w http.ResponseWriter, _ *http.Request, _ http.Handler) {
			w.WriteHeader(status)
			_, _ = io.WriteString(w, "<Error><Code>Refused</Code></Error>")
		})
		s := objectstest.Open(t, server.Config)
		if _, err := read(t.Context(), s, "key", 0, 1); err == nil || s.Requests[objects.Get].Load() != want {
			t.Errorf("status %d: %d attempts, %v", status, s.Requests[objects.Get].Load(), err)
		}
	}
}

// A thawed object keeps its storage class, so only a read can tell whether it is readable.
func TestS3_archivedObjectExists(t *testing.T) {
	t.Parallel()
	server := objectstest.NewServer(t)
	s := objectstest.Open(t, server.Config)
	must(t, s.Put(t.Context(), "key", []byte("x")))
	server.Intercept(func(w http.ResponseWriter, r *http.Request, store http.Handler) {
		answer := httptest.NewRecorder()
		store.ServeHTTP(answer, r)
		_, _ = io.WriteString(w, strings.ReplaceAll(answer.Body.String(), "</Contents>", "<StorageClass>GLACIER</StorageClass></Contents>"))
	})
	for o, err := range s.List(t.Context(), "", "", 0) {
		if err != nil || o != (objects.Object{Key: "key", Size: 1}) {
			t.Errorf("the list has %+v, %v", o, err)
		}
	}
	server.Intercept(objectstest.Archived)
	if _, err := read(t.Context(), s, "key", 0, 1); !errors.Is(err, objects.ErrArchived) || !errors.Is(s.Copy(t.Context(), "key", "other"), objects.ErrArchived) {
		t.Errorf("a read gives %v", err)
	}
}
