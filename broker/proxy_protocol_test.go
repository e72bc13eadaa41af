package broker_test

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace/millrace/broker"
	"github.com/millrace/millrace/internal/nettest"
	"github.com/millrace/millrace/wire"
)

const (
	balancerAddress = "192.0.2.1"
	goodClient      = "198.51.100.7"
	badClient       = "198.51.100.66"
)

// balanced is a broker whose port gets all connections from a load balancer.
type balanced struct {
	*server
	network nettest.Network
	names   bool // the balancer sends the PROXY header
}

type balancerListener struct{ net.Listener }

func (l balancerListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return balancerConn{conn}, err
}

type balancerConn struct{ net.Conn }

func (c balancerConn) RemoteAddr() net.Addr {
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.MustParseAddr(balancerAddress), uint16(c.Conn.RemoteAddr().(*net.TCPAddr).Port)))
}

func serveBalanced(t *testing.T, log *logged, proxies ...string) *balanced {
	b := &balanced{names: len(proxies) > 0, server: serve(t, func(c *broker.Config) {
		c.Log = log
		c.Proxies = proxies
		c.Connections = 100
		c.ConnectionsPerAddress = 50
		c.NewConnectionsPerAddress = 10
		c.Unopened = 20
	})}
	for _, user := range []string{"ann", "bob"} {
		b.addUser(t, user, "right")
		b.permit(t, user, "/", ".*", ".*", ".*")
	}
	listener, err := b.network.Listen("192.0.2.2:5552")
	if err != nil {
		t.Fatal(err)
	}
	go b.port.Serve(balancerListener{listener}, nil) //nolint:errcheck // it ends with the broker
	return b
}

func (b *balanced) dialFrom(t *testing.T, client string) *peer {
	conn, err := b.network.Dial("192.0.2.2:5552")
	if err != nil {
		t.Fatal(err)
	}
	p := newPeer(t, conn)
	if b.names {
		p.write(fmt.Appendf(nil, "PROXY TCP4 %s %s 40000 5552\r\n", client, balancerAddress))
	}
	return p
}

// enters reports whether a client gets as far as an open connection, which it keeps.
func (b *balanced) enters(t *testing.T, client, user, password string) bool {
	p := b.dialFrom(t, client)
	_ = p.Send(&wire.PeerProperties{Correlation: 1}, &wire.SaslHandshake{Correlation: 2}, plain(3, user, password),
		&wire.Tune{FrameMax: 1 << 20}, &wire.Open{Correlation: 4, VirtualHost: "/"}) // the node may have closed already
	for {
		answer, err := p.NextCommand()
		if err != nil {
			return false
		}
		if opened, ok := answer.(*wire.OpenResponse); ok {
			return opened.Code == wire.CodeOK
		}
	}
}

// One client misbehaves, and then ann connects through the same balancer. If the balancer names its
// clients, she always gets in.
func TestBalancer_oneBadClient(t *testing.T) {
	for _, row := range []struct {
		name         string
		misbehave    func(t *testing.T, b *balanced, round int)
		rounds       int
		needsHeaders bool
	}{
		{"repeats an old password", func(t *testing.T, b *balanced, _ int) { b.enters(t, badClient, "ann", "old") }, 30, false},
		{"guesses another user's password", func(t *testing.T, b *balanced, i int) { b.enters(t, badClient, "bob", fmt.Sprint(i)) }, 30, false},
		{"leaves connections half open", func(t *testing.T, b *balanced, _ int) { b.dialFrom(t, badClient) }, 45, false},
		{"guesses her password", func(t *testing.T, b *balanced, i int) { b.enters(t, badClient, "ann", fmt.Sprint(i)) }, 30, true},
		{"reconnects in a loop", func(t *testing.T, b *balanced, _ int) { b.dialFrom(t, badClient).Close(); synctest.Wait() }, 200, true},
		{"leaks connections", func(t *testing.T, b *balanced, _ int) {
			b.enters(t, badClient, "bob", "right")
			time.Sleep(time.Second)
		}, 200, true},
	} {
		for _, proxies := range [][]string{nil, {"192.0.2.0/24"}} {
			t.Run(fmt.Sprint(row.name, proxies), func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := serveBalanced(t, new(logged), proxies...)
					for round := range row.rounds {
						row.misbehave(t, b, round)
					}
					if want := b.names || !row.needsHeaders; b.enters(t, goodClient, "ann", "right") != want {
						t.Errorf("ann should get in: %v", want)
					}
				})
			})
		}
	}
}

func TestBalancer_limitsHoldForTheNamedClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := serveBalanced(t, new(logged), balancerAddress)
		for i := range broker.Defaults().FailedLogins {
			b.enters(t, badClient, "ann", fmt.Sprint(i))
		}
		if b.enters(t, badClient, "ann", "right") {
			t.Error("the guessing goes on")
		}
		if b.enters(t, "127.0.0.1", "guest", "guest") {
			t.Error("a client on the balancer's machine counts as local")
		}
		for range 60 {
			b.enters(t, badClient, "bob", "right")
			time.Sleep(time.Second)
		}
		if list := b.broker.Connections(); len(list) != 50 || !strings.HasPrefix(list[0].Name, badClient+":") {
			t.Errorf("the connections are %+v", list)
		}
	})
}

// A header is required from a listed address, and refused from any other. The log names the setting.
func TestBalancer_headersOnlyFromProxies(t *testing.T) {
	for listed, sends := range map[string]bool{balancerAddress: false, "192.0.2.9": true} {
		synctest.Test(t, func(t *testing.T) {
			log := new(logged)
			b := serveBalanced(t, log, listed)
			b.names = sends
			if b.enters(t, goodClient, "ann", "right") {
				t.Errorf("with stream.proxies = %s, ann gets in", listed)
			}
			log.wantLine(t, "stream.proxies")
		})
	}
	for _, bad := range []string{"lb.example.com", "0.0.0.0/0", "10.0.0.5/0", "::/0"} {
		if err := (broker.Config{Proxies: []string{bad}}).Validate(); err == nil || !strings.Contains(err.Error(), "stream.proxies") {
			t.Errorf("%s gives %v", bad, err)
		}
	}
}

func TestBalancer_connectionHasItsClientsName(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		b := serveBalanced(t, new(logged), balancerAddress)
		b.enters(t, goodClient, "ann", "right")
		if list := b.broker.Connections(); len(list) != 1 || !strings.HasPrefix(list[0].Name, goodClient+":40000 -> ") {
			t.Errorf("the connections are %+v", list)
		}
	})
}
