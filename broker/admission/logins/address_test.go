package logins

import (
	"net/netip"
	"testing"
)

func TestClientAddress(t *testing.T) {
	for _, row := range []struct{ peer, local, want string }{
		{"127.0.0.1", "127.0.0.1", "127.0.0.1"},
		{"::1", "::1", "::1"},
		{"127.0.0.6", "192.0.2.1", "192.0.2.1"},
		{"::ffff:127.0.0.6", "::ffff:192.0.2.1", "192.0.2.1"},
		{"192.0.2.7", "127.0.0.1", "192.0.2.7"},
	} {
		if got := ClientAddress(netip.MustParseAddr(row.peer), netip.MustParseAddr(row.local)); got.String() != row.want {
			t.Errorf("from %s to %s: %s, want %s", row.peer, row.local, got, row.want)
		}
	}
}
