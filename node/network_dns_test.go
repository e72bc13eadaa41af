package node

import (
	"context"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/millrace/millrace/cluster/membership"
	"github.com/millrace/millrace/internal/wait"
)

// nameServer gives one answer to every query: IP addresses, "unknown" or "failure".
type nameServer struct {
	answer  string
	delay   time.Duration
	queries atomic.Int32
}

func (s *nameServer) LookupHost(ctx context.Context, host string) ([]string, error) {
	s.queries.Add(1)
	answer := s.answer
	ips := strings.Fields(answer)
	if !wait.Sleep(ctx, s.delay) || net.ParseIP(ips[0]) == nil {
		return nil, &net.DNSError{Name: host, Err: answer, IsNotFound: answer == "unknown"}
	}
	return ips, nil
}

// Each row is one dial with a timeout of 2 s.
func TestPeerResolver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := &nameServer{}
		log := &logged{}
		r := newPeerResolver(server, hclog.New(&hclog.LoggerOptions{Output: log}))
		defer r.close()
		for _, row := range []struct {
			name, answer string
			delay        time.Duration
			want         string
			took         time.Duration
			queries      int32
		}{
			{"the first lookup is slow", "127.0.0.1", 5 * time.Second, "no name server has answered", 2 * time.Second, 1},
			{"the next dial shares it", "127.0.0.1", 5 * time.Second, "no name server has answered", 2 * time.Second, 0},
			{"the third gets its result", "127.0.0.1", 5 * time.Second, "127.0.0.1", time.Second, 0},
			{"a new address counts at once", "127.0.0.2", 0, "127.0.0.2", 0, 1},
			{"the name servers fail", "failure", 0, "127.0.0.2", 0, 1},
			{"the name is deleted", "unknown", 0, "unknown", 0, 1},
			{"a failure does not revive it", "failure", 0, "failure", 0, 1},
			{"the name returns", "127.0.0.3", time.Second, "127.0.0.3", time.Second, 1},
			{"a slow lookup falls back", "127.0.0.4", 5 * time.Second, "127.0.0.3", lookupFallbackAfter, 1},
			{"further dials don't wait", "127.0.0.4", 5 * time.Second, "127.0.0.3", 0, 0},
		} {
			synctest.Wait()
			server.answer = row.answer
			server.delay = row.delay
			began := time.Now()
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			got := fmt.Sprint(r.LookupHost(ctx, "n2"))
			cancel()
			if took, queries := time.Since(began), server.queries.Swap(0); !strings.Contains(got, row.want) || took != row.took || queries != row.queries {
				t.Errorf("got %s after %v and %d queries, want %+v", got, took, queries, row)
			}
		}
		if got, err := r.LookupHost(membership.AsInvitation(t.Context()), "n2"); err != nil || got[0] != "127.0.0.4" {
			t.Errorf("an invitation goes to %v (%v)", got, err)
		}
		if !log.holds("name lookups are slow", "host=n2", "took=5s") || log.holds("took=1s") {
			t.Error("the log should name only the first slow lookup of the minute")
		}
	})
}

func TestPeerResolver_boundsItsResults(t *testing.T) {
	r := newPeerResolver(&nameServer{answer: "127.0.0.1"}, hclog.NewNullLogger())
	defer r.close()
	for i := range resolvedHostsMax + 2 {
		if _, err := r.LookupHost(t.Context(), fmt.Sprint("n", i)); err != nil {
			t.Fatal(err)
		}
	}
	if len(r.latest) != resolvedHostsMax {
		t.Errorf("it remembers %d hosts", len(r.latest))
	}
}

// The system sorts unreachable addresses last, and one of those can use up a call's timeout.
func TestPeerResolver_keepsTheOrder(t *testing.T) {
	const sorted = "127.0.0.2 127.0.0.1 ::1"
	r := newPeerResolver(&nameServer{answer: sorted}, hclog.NewNullLogger())
	defer r.close()
	for range 20 {
		if got, err := r.LookupHost(t.Context(), "n2"); strings.Join(got, " ") != sorted {
			t.Fatalf("got %v (%v)", got, err)
		}
	}
}

func TestPeerResolver_logsFailures(t *testing.T) {
	for answers, want := range map[string]string{
		"failure failure":           "name lookups fail",
		"127.0.0.1 failure failure": "name lookups fail",
		"127.0.0.1 unknown unknown": "no longer know a host",
		"unknown 127.0.0.1":         "", // a listed host may not exist yet
	} {
		synctest.Test(t, func(t *testing.T) {
			server := &nameServer{}
			var log strings.Builder
			r := newPeerResolver(server, hclog.New(&hclog.LoggerOptions{Output: &log}))
			defer r.close()
			for server.answer = range strings.FieldsSeq(answers) {
				_, _ = r.LookupHost(t.Context(), "n2") // TestPeerResolver checks the results
				synctest.Wait()
			}
			if got := log.String(); !strings.Contains(got, want) || strings.Count(got, "host=n2") != min(len(want), 1) {
				t.Errorf("after %s, the log has %q, want %q once", answers, got, want)
			}
		})
	}
}
