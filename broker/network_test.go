package broker_test

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/nettest"
)

// A test that waits for background work or for a timer runs under synctest.Test. A goroutine that
// waits for a real socket would stop the virtual clock, so such a test gets connections in memory.
// The other tests use TCP.

// inVirtualTime reports whether the caller runs under synctest.Test, whose clock starts in 2000.
func inVirtualTime() bool { return time.Now().Year() == 2000 }

// listen returns a listener on loopback, and the way to connect to it.
func listen(t testing.TB) (listener net.Listener, connect func() (net.Conn, error)) {
	t.Helper()
	if inVirtualTime() {
		network := new(nettest.Network)
		l, err := network.Listen("127.0.0.1:5552")
		if err != nil {
			t.Fatal(err)
		}
		return l, func() (net.Conn, error) { return network.DialContext(context.Background(), "tcp", l.Addr().String()) }
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	return listener, func() (net.Conn, error) { return net.Dial("tcp", listener.Addr().String()) }
}
