// Package nettest provides a network in memory for tests that run in virtual time.
//
// Under testing/synctest, a goroutine that waits for a real socket stops the clock. One that waits
// for a Network does not. A Network behaves like loopback: it has no delay, it refuses a dial to a
// closed port, and it drops packets that nobody reads. It injects no faults.
//
// Tests that need real sockets get their ports from FreePort.
package nettest

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"sync"
	"syscall"
)

const (
	// firstFreePort is where the search for a free port begins.
	firstFreePort = 10_000
	// packetsMax bounds the packets that wait at one port.
	packetsMax = 256
)

// Network is a set of ports. Its addresses are IP addresses with a port; it resolves no names.
// The zero value is ready for use.
type Network struct {
	mu        sync.Mutex // guards the fields below, and those of the listeners
	listeners map[netip.AddrPort]*Listener
	taken     uint16 // the number of free ports that were handed out
}

// Listen opens a port for connections and packets. Port 0 takes a port that was never used.
func (n *Network) Listen(addr string) (*Listener, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if at.Port() == 0 {
		at = n.freePort(at.Addr())
	}
	if n.listeners[at] != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: syscall.EADDRINUSE}
	}
	if n.listeners == nil {
		n.listeners = map[netip.AddrPort]*Listener{}
	}
	l := &Listener{network: n, at: at, packets: make(chan Packet, packetsMax)}
	l.changed.L = &n.mu
	n.listeners[at] = l
	return l, nil
}

// freePort returns the next port. mu is held.
func (n *Network) freePort(ip netip.Addr) netip.AddrPort {
	n.taken++
	return netip.AddrPortFrom(ip, firstFreePort+n.taken)
}

// Dial connects from 127.0.0.1 to a port. As with TCP, it does not wait for Accept.
func (n *Network) Dial(addr string) (*Conn, error) {
	at, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	l := n.listeners[at]
	if l == nil {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(at), Err: syscall.ECONNREFUSED}
	}
	from := net.TCPAddrFromAddrPort(n.freePort(netip.AddrFrom4([4]byte{127, 0, 0, 1})))
	up := newPipe()
	down := newPipe()
	l.waiting = append(l.waiting, &Conn{in: up, out: down, local: l.Addr(), remote: from})
	l.changed.Signal()
	return &Conn{in: down, out: up, local: from, remote: l.Addr()}, nil
}

// DialContext is Dial in the form of net.Dialer's method.
func (n *Network) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	c, err := n.Dial(addr)
	if err != nil {
		return nil, err
	}
	return c, nil
}

// Packet is one datagram.
type Packet struct {
	From net.Addr
	Data []byte
}

// Listener is an open port.
type Listener struct {
	network *Network
	at      netip.AddrPort
	packets chan Packet

	changed sync.Cond
	waiting []*Conn // dialed, and not yet accepted
	closed  bool
}

// Addr returns the port's address as a *net.TCPAddr.
func (l *Listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.at) }

// Accept waits for the next connection.
func (l *Listener) Accept() (net.Conn, error) {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	for ; !l.closed; l.changed.Wait() {
		if len(l.waiting) > 0 {
			c := l.waiting[0]
			l.waiting = l.waiting[1:]
			return c, nil
		}
	}
	return nil, net.ErrClosed
}

// Packets returns the packets that arrive at this port. Close closes the channel.
func (l *Listener) Packets() <-chan Packet { return l.packets }

// Send sends a packet from this port. As with UDP, the sender does not learn of its loss.
func (l *Listener) Send(addr string, data []byte) {
	at, _ := netip.ParseAddrPort(addr) // nobody listens at a bad address
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if to := l.network.listeners[at]; to != nil && !l.closed {
		select {
		case to.packets <- Packet{From: net.UDPAddrFromAddrPort(l.at), Data: bytes.Clone(data)}:
		default:
		}
	}
}

// Close frees the address, and closes the connections that were not accepted. It may be repeated.
func (l *Listener) Close() error {
	l.network.mu.Lock()
	defer l.network.mu.Unlock()
	if l.closed {
		return nil
	}
	delete(l.network.listeners, l.at)
	close(l.packets)
	for _, c := range l.waiting {
		_ = c.Close()
	}
	l.closed = true
	l.waiting = nil
	l.changed.Broadcast()
	return nil
}
