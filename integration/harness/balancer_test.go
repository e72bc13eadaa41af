package harness

import (
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"
)

func TestBalancer_followsReadinessAndRoutes(t *testing.T) {
	var unready atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if unready.Load() {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer server.Close()
	b := NewBalancer(t)
	b.FollowReadiness()
	b.Route(&Node{HTTP: server.URL, Stream: hostPort(server.URL)})
	deadline := time.Now().Add(answerWithin)
	connectUntil := func(served bool) net.Conn {
		for ; ; time.Sleep(probeInterval) {
			conn, err := (&net.Dialer{Deadline: deadline}).Dial("tcp", b.Stream)
			Must(t, err)
			t.Cleanup(func() { conn.Close() })
			Must(t, conn.SetDeadline(deadline))
			_, _ = io.WriteString(conn, "GET / HTTP/1.1\r\nHost: node\r\n\r\n") // the read fails too
			if n, _ := conn.Read([]byte{0}); (n > 0) == served {
				return conn
			}
		}
	}
	unready.Store(true)
	connectUntil(false)
	unready.Store(false)
	open := connectUntil(true)
	b.Route()
	if _, err := io.ReadAll(open); err != nil {
		t.Errorf("the connection to a dropped node stays open: %v", err)
	}
}
