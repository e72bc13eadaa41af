package harness

import (
	"context"
	"net"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

// Deafen occupies the local ports (host:port) of a stopped node. Connection attempts then hang, as
// they would to a dead machine.
func Deafen(t testing.TB, addrs ...string) {
	t.Helper()
	for _, addr := range addrs {
		at, err := net.ResolveTCPAddr("tcp4", addr)
		if err != nil {
			t.Fatal(err)
		}
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Close(fd) })
		place := &unix.SockaddrInet4{Port: at.Port}
		copy(place.Addr[:], at.IP.To4())
		for _, err := range []error{
			unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1), unix.Bind(fd, place), unix.Listen(fd, 0),
		} {
			if err != nil {
				t.Fatalf("take port %s: %v", addr, err)
			}
		}
		fill(t, addr)
	}
}

// fill connects until the listen backlog is full.
func fill(t testing.TB, addr string) {
	t.Helper()
	const placesMax = 16 // the kernel keeps one or two more than it was asked for
	for range placesMax {
		ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
		conn, err := new(net.Dialer).DialContext(ctx, "tcp4", addr)
		cancel()
		if err != nil {
			return
		}
		t.Cleanup(func() { _ = conn.Close() })
	}
	t.Fatalf("%s still answers", addr)
}
