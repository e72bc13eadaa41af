package cluster

import (
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/internal/nettest"
)

// inVirtualTime runs a test under synctest. The clock stops when the test ends, so this first lets
// memberlist's probes run into their timeouts. A goroutine that is left after that fails the test.
func inVirtualTime(t *testing.T, test func(*testing.T)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { time.Sleep(waitTimeout) })
		test(t)
	})
}

// noNames is the resolver of a network in memory.
func noNames(_ context.Context, host string) ([]string, error) {
	return nil, fmt.Errorf("no such host: %s", host)
}

// gossipNetwork carries gossip over a network in memory.
type gossipNetwork struct{ *nettest.Network }

func (n gossipNetwork) Listen(ip string, port int) (gossip.Port, error) {
	l, err := n.Network.Listen(net.JoinHostPort(ip, strconv.Itoa(port)))
	if err != nil {
		return nil, err
	}
	p := &gossipPort{network: n.Network, listener: l, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
	p.readers.Go(func() {
		for packet := range l.Packets() {
			p.packets <- &memberlist.Packet{Buf: packet.Data, From: packet.From, Timestamp: time.Now()}
		}
	})
	p.readers.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			p.streams <- c
		}
	})
	return p, nil
}

// gossipPort is memberlist's transport over a port in memory.
type gossipPort struct {
	network  *nettest.Network
	listener *nettest.Listener
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	readers  sync.WaitGroup
}

func (p *gossipPort) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *gossipPort) StreamCh() <-chan net.Conn           { return p.streams }
func (p *gossipPort) GetAutoBindPort() int                { return p.listener.Addr().(*net.TCPAddr).Port }

func (p *gossipPort) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	at := p.listener.Addr().(*net.TCPAddr)
	return at.IP, at.Port, nil
}

func (p *gossipPort) WriteTo(b []byte, addr string) (time.Time, error) {
	p.listener.Send(addr, b)
	return time.Now(), nil
}

func (p *gossipPort) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return p.WriteTo(b, a.Addr)
}

func (p *gossipPort) DialTimeout(addr string, _ time.Duration) (net.Conn, error) {
	return p.network.DialContext(context.Background(), "tcp", addr)
}

func (p *gossipPort) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return p.DialTimeout(a.Addr, timeout)
}

func (p *gossipPort) Shutdown() error {
	defer p.readers.Wait()
	return p.listener.Close()
}
