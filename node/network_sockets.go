package node

import (
	"context"
	"net"

	"github.com/millrace/millrace/cluster/gossip"
)

// Sockets is the network that a node runs on. Start uses the operating system's. A test in
// virtual time needs one in memory, because a real socket stops that clock.
type Sockets interface {
	Listen(network, addr string) (net.Listener, error)
	Reserve(network, addr string) (ReservedPort, error)
	DialContext(ctx context.Context, network, addr string) (net.Conn, error)
	// Gossip returns the network for gossip, or nil for the operating system's.
	Gossip() gossip.Network
}

// A Resolver returns the IP addresses of a host. If a node's Sockets implement it, the node looks up
// other nodes there, and otherwise it asks the operating system.
type Resolver interface {
	LookupHost(ctx context.Context, host string) ([]string, error)
}

func resolverOf(s Sockets) Resolver {
	if r, ok := s.(Resolver); ok {
		return r
	}
	return net.DefaultResolver
}

// A ReservedPort belongs to this process, and refuses clients until Listen.
type ReservedPort interface {
	Addr() net.Addr
	// Listen starts accepting clients. The listener takes over the port.
	Listen() (net.Listener, error)
	Close() error
}

type systemSockets struct{ net.Dialer }

func (*systemSockets) Listen(network, addr string) (net.Listener, error) {
	return net.Listen(network, addr)
}

func (*systemSockets) Reserve(network, addr string) (ReservedPort, error) {
	r, err := reservePort(network, addr)
	if err != nil {
		return nil, err
	}
	return r, nil
}

func (*systemSockets) Gossip() gossip.Network { return nil }
