// Package gossiptest carries gossip over a network in memory, for tests that run in virtual time.
package gossiptest

import (
	"context"
	"net"
	"strconv"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/millrace/millrace/cluster/gossip"
	"github.com/millrace/millrace/internal/nettest"
)

// Ports is a network in memory. *nettest.Network implements it.
type Ports interface {
	Listen(addr string) (*nettest.Listener, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
}

// Network implements gossip.Network.
type Network struct {
	Ports
	// Passes, if set, sees each packet, and returns false to drop it.
	Passes func(to string, packet []byte) bool
}

// Listen opens a port for packets and connections.
func (n Network) Listen(ip string, number int) (gossip.Port, error) {
	l, err := n.Ports.Listen(net.JoinHostPort(ip, strconv.Itoa(number)))
	if err != nil {
		return nil, err
	}
	p := &port{network: n, listener: l, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn)}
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

// port is memberlist's transport over a port in memory.
type port struct {
	network  Network
	listener *nettest.Listener
	packets  chan *memberlist.Packet
	streams  chan net.Conn
	readers  sync.WaitGroup
}

func (p *port) PacketCh() <-chan *memberlist.Packet { return p.packets }
func (p *port) StreamCh() <-chan net.Conn           { return p.streams }
func (p *port) GetAutoBindPort() int                { return p.listener.Addr().(*net.TCPAddr).Port }

func (p *port) FinalAdvertiseAddr(advertised string, _ int) (net.IP, int, error) {
	at := p.listener.Addr().(*net.TCPAddr)
	if advertised != "" {
		return net.ParseIP(advertised), at.Port, nil
	}
	return at.IP, at.Port, nil
}

func (p *port) WriteTo(b []byte, addr string) (time.Time, error) {
	if p.network.Passes == nil || p.network.Passes(addr, b) {
		p.listener.Send(addr, b)
	}
	return time.Now(), nil
}

func (p *port) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	return p.WriteTo(b, a.Addr)
}

func (p *port) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return p.network.DialContext(ctx, "tcp", addr)
}

func (p *port) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	return p.DialTimeout(a.Addr, timeout)
}

func (p *port) Shutdown() error {
	defer p.readers.Wait()
	return p.listener.Close()
}
