//go:build cases

package security

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/millrace/millrace/integration/harness"
)

// guestLogin is the header that logs in as guest.
const guestLogin = "Authorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n"

// A client, with or without a login, opens more connections to the HTTP ports than a node may have
// files, and sends half of a request. Health checks are answered, publishers go on, and
// new streams get their files.
func TestHolding_halfRequests(t *testing.T) {
	t.Parallel()
	n := harness.StartWithin(t, small)
	s := newSteady(t, n, "steady")
	const half = "Content-Type: application/json\r\nContent-Length: 60000\r\n\r\n{"
	for _, login := range []string{"", guestLogin} {
		var conns []net.Conn
		for range small.Files/2 + 50 {
			conns = append(conns,
				hold(t, n.HTTP, "PUT /api/v1/streams/%2F/s HTTP/1.1\r\nHost: localhost\r\n"+login+half),
				hold(t, n.Management, "PUT /api/permissions/%2F/guest HTTP/1.1\r\nHost: localhost\r\n"+login+half))
		}
		s.trickle(conns)
	}
	healthy(t, n)
	for i := range 5 {
		if err := s.conn.Create(t.Context(), fmt.Sprintf("new-%d", i), nil); err != nil {
			t.Fatal(err)
		}
	}
	s.end(n)
}

// The same with answers that nobody reads.
func TestHolding_unreadAnswers(t *testing.T) {
	t.Parallel()
	const streams = 300 // whose metrics take 4 MB
	n := harness.StartWithin(t, small)
	s := newSteady(t, n, "steady")
	var partitions, keys []string
	for i := range streams {
		partitions = append(partitions, fmt.Sprintf("%0250d", i))
		keys = append(keys, fmt.Sprint(i))
	}
	if err := s.conn.CreateSuperStream(t.Context(), "many", partitions, keys, nil); err != nil {
		t.Fatal(err)
	}
	for range small.Files - 200 {
		hold(t, n.HTTP, "GET /metrics/streams HTTP/1.1\r\nHost: localhost\r\n\r\n")
	}
	healthy(t, n)
	for range small.Files - 200 {
		hold(t, n.HTTP, "GET /api/v1/streams HTTP/1.1\r\nHost: localhost\r\n"+guestLogin+"\r\n")
	}
	healthy(t, n)
	s.end(n)
}

// hold sends a request on a connection of its own and reads nothing. The node may end it.
func hold(t *testing.T, url, request string) net.Conn {
	t.Helper()
	conn, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "http://"), steadyWithin)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	if err := conn.(*net.TCPConn).SetReadBuffer(4 << 10); err != nil {
		t.Fatal(err)
	}
	if _, err := io.WriteString(conn, request); err != nil && !closedByPeer(err) {
		t.Fatal(err)
	}
	return conn
}

// healthy asks the node as an orchestrator does.
func healthy(t *testing.T, n *harness.Node) {
	t.Helper()
	begin := time.Now()
	fresh := harness.Through(&http.Transport{DisableKeepAlives: true})
	n.Request("GET", "/healthz", nil, harness.Anonymous, fresh, harness.Within(steadyWithin)).Want(t, http.StatusOK)
	t.Logf("FIGURE health check meanwhile: %.2f s; goal 1 s", time.Since(begin).Seconds())
}
