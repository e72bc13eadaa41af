package broker

import (
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/millrace/millrace/broker/socket"
)

func TestAdvertised_inAContainer(t *testing.T) {
	network := &ContainerNetwork{
		Gateways: []netip.Addr{netip.MustParseAddr("192.0.2.1")}, Subnets: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")},
	}
	for name, row := range map[string]struct {
		peer, local, want string
		proxied           bool
	}{
		"loopback":        {peer: "127.0.0.2", local: "127.0.0.1", want: "localhost:32768"},
		"gateway":         {peer: "192.0.2.1", local: "192.0.2.2", want: "localhost:32768"},
		"rootless engine": {peer: "192.0.2.2", local: "192.0.2.2", want: "localhost:32768"},
		"neighbour":       {peer: "192.0.2.3", local: "192.0.2.2", want: "192.0.2.2:5552"},
		"later network":   {peer: "203.0.113.3", local: "203.0.113.2", want: "203.0.113.2:5552"},
		"routed":          {peer: "203.0.113.3", local: "192.0.2.2", want: "usual:32768"},
		"PROXY":           {peer: "192.0.2.3", local: "192.0.2.2", proxied: true, want: "usual:32768"},
	} {
		raw, _ := net.Pipe()
		conn := socket.New(raw, nil)
		conn.Peer = netip.MustParseAddrPort(row.peer + ":40000")
		conn.Local = netip.MustParseAddrPort(row.local + ":5552")
		conn.Proxied = row.proxied
		if host, port := network.advertised(conn, "usual", 32768); fmt.Sprint(host, ":", port) != row.want {
			t.Errorf("%s: got %s:%d, want %s", name, host, port, row.want)
		}
	}
}
