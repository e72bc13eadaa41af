//go:build cases

package security

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
	"github.com/millrace/millrace/integration/rig"
	"github.com/millrace/millrace/wire"
)

// These tests check the limits on logins. The nodes run in network namespaces, because most limits
// do not apply to loopback.

const (
	// crowd is how many clients arrive together, as behind a proxy after a restart.
	crowd = 500
	// crowdMax is by when all of them are to be in.
	crowdMax = 5 * time.Second
)

// login opens a connection and returns it, or why the node refuses it.
func login(ctx context.Context, addr, user, password string) (*client.Conn, error) {
	return client.Dial(ctx, client.Config{Addr: addr, User: user, Password: password, Timeout: 5 * crowdMax})
}

// refused tells whether a login failed for its credentials.
func refused(err error) bool {
	var code *client.CodeError
	return errors.As(err, &code) && code.Code == wire.CodeAuthenticationFailure
}

// retry logs in by a wrong password again and again, as a client whose password was
// changed does, until the test ends.
func retry(t *testing.T, addr, user, password string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	tried := make(chan error, 1)
	var done sync.WaitGroup
	done.Go(func() {
		for {
			conn, err := login(ctx, addr, user, password)
			if err == nil {
				conn.Abort()
			}
			select {
			case tried <- err:
			default:
			}
			if ctx.Err() != nil {
				return
			}
		}
	})
	t.Cleanup(func() { cancel(); done.Wait() })
	if err := <-tried; !refused(err) {
		t.Fatalf("a wrong password: %v", err)
	}
}

func TestLogins_aCrowdFromOneAddress(t *testing.T) {
	// Not parallel: the test times password checks, which need the cores.
	n := harness.StartAway(t)
	n.AddUser("app", "new")
	retry(t, n.Stream, "app", "old")
	ctx, cancel := context.WithTimeout(t.Context(), 5*crowdMax)
	defer cancel()
	begin := time.Now()
	var all sync.WaitGroup
	failed := make(chan error, crowd)
	for range crowd {
		all.Go(func() {
			conn, err := login(ctx, n.Stream, "app", "new")
			if err != nil {
				failed <- err
				return
			}
			t.Cleanup(conn.Abort)
		})
	}
	all.Wait()
	took := time.Since(begin)
	t.Logf("FIGURE %d clients from one address log in together: %d ms; goal %d ms", crowd, took.Milliseconds(), crowdMax.Milliseconds())
	if len(failed) > 0 || took > 5*crowdMax {
		t.Errorf("%d of %d did not get in, after %v: %v", len(failed), crowd, took, <-failed)
	}
	if refused, err := n.Metric("/metrics", "millrace_refused_connections_total"); err != nil || refused != 0 {
		t.Errorf("%v connections were refused (%v)", refused, err)
	}
}

// Many silent or slow connections arrive before a client, which must still get in.
func TestLogins_behindSilentStrangers(t *testing.T) {
	t.Parallel()
	const (
		strangers = 3000
		behindMax = 4 * time.Second
	)
	n := harness.StartAway(t)
	n.AddUser("app", "new")
	for i := range strangers {
		conn, err := net.Dial("tcp", n.StreamAt(1))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		if i%2 == 0 {
			_, _ = conn.Write(make([]byte, 3)) // a size that never gets whole
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 5*behindMax)
	defer cancel()
	begin := time.Now()
	conn, err := login(ctx, n.Stream, "app", "new")
	took := time.Since(begin)
	t.Logf("FIGURE a client behind %d silent connections gets in: %d ms; goal %d ms", strangers, took.Milliseconds(), behindMax.Milliseconds())
	if err != nil {
		t.Fatal(err)
	}
	conn.Abort()
}

// askAs calls an HTTP port as a user, with headers in pairs, and returns the status.
func askAs(t *testing.T, n *harness.Node, url, user, password string, headers ...string) int {
	t.Helper()
	options := []harness.Option{harness.As(user, password), harness.Within(5 * crowdMax)}
	for pair := range slices.Chunk(headers, 2) {
		options = append(options, harness.Header(pair[0], pair[1]))
	}
	answer := n.Request("GET", url, nil, options...)
	if answer.Err != nil {
		t.Error(answer)
	}
	return answer.Status
}

// TestLogins_anOldPassword has instances of a service repeat their old password. New
// ones with the right password get in, from the same address and from another.
func TestLogins_anOldPassword(t *testing.T) {
	t.Parallel()
	n := harness.StartAway(t)
	n.AddUser("app", "new", "monitoring")
	for range 30 {
		if status := askAs(t, n.Node, n.HTTP+"/api/v1/streams", "app", "old"); status != http.StatusUnauthorized {
			t.Fatalf("the old password is answered %d", status)
		}
	}
	for door := range n.Doors {
		conn, err := login(t.Context(), n.StreamAt(door), "app", "new")
		if err != nil {
			t.Errorf("the new password from %s: %v", n.Faces[door], err)
			continue
		}
		conn.Abort()
	}
	if status := askAs(t, n.Node, n.HTTP+"/api/v1/streams", "app", "new"); status != http.StatusOK {
		t.Errorf("the new password over HTTP is answered %d", status)
	}
}

// A client sends wrong passwords for one user to both HTTP ports at once. It gets no more
// tries than at the stream port, and other users log in meanwhile.
// The test times password checks, so it is not parallel.
func TestLogins_passwordGuesses(t *testing.T) {
	const (
		guesses  = 250
		limit    = 10 // a minute
		quickMax = 300 * time.Millisecond
	)
	n := harness.StartAway(t)
	n.AddUser("app", "secret", "monitoring")
	n.AddUser("ops", "secret", "monitoring")
	var all sync.WaitGroup
	for i := range guesses {
		url := []string{n.HTTP + "/api/v1/streams", n.Management + "/api/connections"}[i%2]
		all.Go(func() {
			if status := askAs(t, n.Node, url, "app", fmt.Sprint("guess", i)); status != http.StatusUnauthorized {
				t.Errorf("a guess is answered %d", status)
			}
		})
	}
	begin := time.Now()
	status := askAs(t, n.Node, "http://"+net.JoinHostPort(n.Doors[1], "7080")+"/api/v1/streams", "ops", "secret")
	took := time.Since(begin)
	all.Wait()
	t.Logf("FIGURE a login beside %d guesses over HTTP: %d ms; goal %d ms", guesses, took.Milliseconds(), quickMax.Milliseconds())
	if status != http.StatusOK || took > 5*quickMax {
		t.Errorf("another user is answered %d after %v", status, took)
	}
	// The same limit holds at the stream port, for this user from this address alone.
	if conn, err := login(t.Context(), n.Stream, "app", "secret"); !refused(err) {
		t.Errorf("behind all the guesses: %v", err)
		if err == nil {
			conn.Abort()
		}
	}
	if conn, err := login(t.Context(), n.StreamAt(1), "app", "secret"); err != nil {
		t.Errorf("from another address: %v", err)
	} else {
		conn.Abort()
	}
	for series, want := range map[string]float64{
		`millrace_failed_logins_total{port="http",reason="wrong"}`: limit, `millrace_failed_logins_total{port="http",reason="limited"}`: guesses - limit,
		`millrace_failed_logins_total{port="stream",reason="limited"}`: 1,
	} {
		if got, err := n.Metric("/metrics", series); err != nil || got != want {
			t.Errorf("%s is %v (%v), want %v", series, got, err, want)
		}
	}
	if lines := strings.Count(n.Log(), "login failed"); lines == 0 || lines > 3 || !strings.Contains(n.Log(), "address="+n.Faces[0]) {
		t.Errorf("%d lines tell of the failures", lines)
	}
}

// The login guest/guest works only from the node's own machine, even behind a proxy or with an
// empty variable.
func TestLogins_guest(t *testing.T) {
	t.Parallel()
	n := harness.StartAway(t, "MILLRACE_STREAM__LOOPBACK_USERS=")
	for _, url := range []string{n.HTTP + "/api/v1/streams", n.Management + "/api/connections"} {
		if status := askAs(t, n.Node, url, "guest", "guest"); status != http.StatusUnauthorized {
			t.Errorf("guest from another machine is answered %d", status)
		}
	}
	if conn, err := login(t.Context(), n.Stream, "guest", "guest"); err == nil {
		conn.Abort()
		t.Error("guest from another machine may use streams")
	}
	const warning = "guest still has its default password"
	rig.Eventually(t, "the log warns of guest's password", func() bool { return strings.Contains(n.Log(), warning) })
	local := harness.Start(t)
	for _, header := range [][]string{
		nil, {"Forwarded", "for=192.0.2.7"}, {"X-Forwarded-For", "192.0.2.7"}, {"X-Forwarded-For", "127.0.0.1"}, {"Via", "1.1 proxy"},
	} {
		want := http.StatusUnauthorized
		if header == nil {
			want = http.StatusOK
		}
		for _, url := range []string{local.HTTP + "/api/v1/streams", local.Management + "/api/connections"} {
			if status := askAs(t, n.Node, url, "guest", "guest", header...); status != want {
				t.Errorf("guest with %v is answered %d, want %d", header, status, want)
			}
		}
	}
	if strings.Contains(local.Log(), warning) {
		t.Error("a node that only its own machine reaches warns of guest's password")
	}
}
