package messages

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/client"
)

func TestRouter_triesAgainDuringAnOutage(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	go func() {
		for attempt := 1; attempt <= 3; attempt++ {
			if conn, err := listener.Accept(); err == nil {
				if attempt == 3 {
					cancel()
				}
				conn.Close()
			}
		}
	}()
	r := superStream{cfg: client.Config{Addr: listener.Addr().String()}}
	if _, err := r.partition(ctx, "eu", nil, time.Minute); ctx.Err() == nil {
		t.Errorf("it gave up before the third attempt: %v", err)
	}
}
