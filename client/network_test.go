package client

import (
	"context"
	"net"
	"testing"
	"time"

	"github.com/millrace/millrace/internal/nettest"
)

// A test that waits for a timer runs under synctest.Test. A goroutine that waits for a real socket
// would stop the virtual clock, so such a test gets connections in memory. The other tests use TCP.

var memory nettest.Network

func init() {
	dialTCP := dialContext
	dialContext = func(ctx context.Context, network, addr string) (net.Conn, error) {
		if inVirtualTime() {
			return memory.DialContext(ctx, network, addr)
		}
		return dialTCP(ctx, network, addr)
	}
}

// inVirtualTime reports whether the caller runs under synctest.Test, whose clock starts in 2000.
func inVirtualTime() bool { return time.Now().Year() == 2000 }

// listen opens a port until the test ends.
func listen(t testing.TB) (l net.Listener) {
	t.Helper()
	var err error
	if inVirtualTime() {
		l, err = memory.Listen("127.0.0.1:0")
	} else {
		l, err = net.Listen("tcp", "127.0.0.1:0")
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	return l
}

// freeAddress refuses connections.
func freeAddress(t *testing.T) string {
	t.Helper()
	if !inVirtualTime() {
		return nettest.FreeAddress(t)
	}
	l := listen(t)
	defer l.Close()
	return l.Addr().String()
}

// silentAddress accepts connections and says nothing, as a broker that hangs.
func silentAddress(t *testing.T) string {
	t.Helper()
	return listen(t).Addr().String()
}
