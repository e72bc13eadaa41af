package mirror

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/cluster/catalog"
)

func TestRace(t *testing.T) {
	for script, want := range map[string]string{
		"a":     "0 <nil> after 0s",
		"fa":    "1 <nil> after 0s",
		"ffa":   "0 failed after 0s", // a spare follows only a silence
		"za":    "1 <nil> after 2s",
		"zza":   "2 <nil> after 4s",
		"sa":    "0 <nil> after 9s", // it has begun
		"zzzza": "0 timed out after 34s",
	} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			n, err := race[int]{tries: 2, spares: 1, timeout: hedgeAfter, try: func(ctx context.Context, n int, win func() bool) (int, error) {
				switch script[n] {
				case 'f':
					return 0, errors.New("failed")
				case 'z':
					select {
					case <-ctx.Done():
					case <-time.After(sourceTimeout):
					}
					return 0, errors.New("timed out")
				case 's':
					win()
					time.Sleep(9 * time.Second)
					return n, ctx.Err()
				}
				return n, nil
			}}.run(t.Context())
			if got := fmt.Sprint(n, " ", err, " after ", time.Since(began)); got != want {
				t.Errorf("%s gives %s, want %s", script, got, want)
			}
		})
	}
}

func TestSource_leavesAFrozenNode(t *testing.T) {
	t.Parallel()
	frozen := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	defer frozen.Close()
	answers := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "ok") }))
	defer answers.Close()
	s, err := newSource(&catalog.Feed{Source: catalog.FeedSource{HTTP: []string{frozen.URL, answers.URL}}}, nil)
	if err != nil {
		t.Fatal(err)
	}
	defer s.close()
	ctx, cancel := context.WithTimeout(t.Context(), sourceTimeout/2)
	defer cancel()
	if body, err := s.get(ctx, "/"); string(body) != "ok" {
		t.Errorf("got %q, %v", body, err)
	}
}
