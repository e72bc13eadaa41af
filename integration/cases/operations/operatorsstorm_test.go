//go:build cases

package operations

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
	"github.com/millrace/millrace/integration/harness"
)

// A thousand clients log in at once, as after a restart, with a password that takes 40 ms of CPU to
// check. All get in, and the node answers others meanwhile. A client that is refused for the crowd
// tries again.
func TestOperators_storm(t *testing.T) {
	const clients = 1000
	n := harness.Start(t)
	n.Request("POST", "/api/v1/users", map[string]any{"name": "ann", "password": "secret of ann"}).Want(t, 201)
	n.Request("PUT", "/api/v1/permissions/%2F/ann", map[string]any{"read": ".*"}).Want(t, 204)
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	begin := time.Now()
	var dialing sync.WaitGroup
	var tries atomic.Int64
	conns := make([]*client.Conn, clients)
	for i := range conns {
		dialing.Go(func() {
			for ctx.Err() == nil {
				tries.Add(1)
				conn, err := client.Dial(ctx, client.Config{Addr: n.Stream, User: "ann", Password: "secret of ann"})
				if err == nil {
					conns[i] = conn
					return
				}
			}
		})
	}
	all := make(chan struct{})
	go func() { dialing.Wait(); close(all) }()
	var slowest time.Duration
	for in := false; !in; {
		asked := time.Now()
		if _, err := n.Get("/api/v1/status"); err != nil {
			t.Fatalf("meanwhile the node does not answer: %v", err)
		}
		slowest = max(slowest, time.Since(asked))
		select {
		case <-all:
			in = true
		default:
		}
	}
	took := time.Since(begin)
	for i, conn := range conns {
		if conn == nil {
			t.Fatalf("client %d is not in after %s", i, took)
		}
		conn.Abort()
	}
	t.Logf("FIGURE login storm: %d clients with one password at once are in after %d ms (%d tries); the HTTP API answers within %d ms meanwhile",
		clients, took.Milliseconds(), tries.Load(), slowest.Milliseconds())
}
