package node

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/millrace/millrace/node/config"
)

// port is a TCP port that this process has taken.
type port interface {
	Addr() net.Addr
	Close() error
}

// listeners are the node's ports. Each service has one for each address that its
// host stands for. All are taken first; those for clients are listened on once
// clients can be served.
type listeners struct {
	stream, streamTLS         []*reserved
	http, httpTLS, management []net.Listener
	node                      net.Listener // nil for a node that stays alone
}

func listenAll(c config.Config) (l listeners, err error) {
	streamTLS := c.StreamTLSAddr
	if c.TLSCert == "" {
		streamTLS = "" // by default it has an address
	}
	listen := func(network, addr string) (net.Listener, error) {
		return new(net.ListenConfig).Listen(context.Background(), network, addr)
	}
	l.stream, err = take(c.StreamAddr, reserve, err)
	l.streamTLS, err = take(streamTLS, reserve, err)
	l.httpTLS, err = take(c.HTTPTLSAddr, listen, err)
	l.http, err = take(c.HTTPAddr, listen, err)
	l.management, err = take(c.ManagementAddr, listen, err)
	if err != nil {
		l.close()
		return listeners{}, err
	}
	return l, nil
}

// take opens addr; nothing if that is empty, or after an earlier failure.
// "localhost" is both loopback addresses, since clients try either first; a machine
// without IPv6 has one.
func take[P port](addr string, open func(network, addr string) (P, error), failed error) ([]P, error) {
	if addr == "" || failed != nil {
		return nil, failed
	}
	host, number, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, fmt.Errorf("listen on %s: %w", addr, err)
	}
	if host != "localhost" {
		one, err := open("tcp", addr)
		if err != nil {
			return nil, err
		}
		return []P{one}, nil
	}
	four, err := open("tcp4", net.JoinHostPort("127.0.0.1", number))
	if err != nil {
		return nil, err
	}
	// With port 0 the second one takes the port that the first one got.
	number = strconv.Itoa(four.Addr().(*net.TCPAddr).Port)
	six, err := open("tcp6", net.JoinHostPort("::1", number))
	if err != nil {
		return []P{four}, nil
	}
	return []P{four, six}, nil
}

// openPorts lets clients in at ports that were reserved.
func openPorts(ports []*reserved) ([]net.Listener, error) {
	var list []net.Listener
	for _, p := range ports {
		l, err := p.Listen()
		if err != nil {
			closeAll(list)
			return nil, err
		}
		list = append(list, l)
	}
	return list, nil
}

// shown is the address as configured, with the port that it got.
func shown[P port](addr string, on []P) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || len(on) == 0 {
		return ""
	}
	if host == "" {
		host = "localhost"
	}
	return net.JoinHostPort(host, strconv.Itoa(on[0].Addr().(*net.TCPAddr).Port))
}

// close gives back what no server has taken over.
func (l *listeners) close() {
	closeAll(l.stream)
	closeAll(l.streamTLS)
	closeAll(l.http)
	closeAll(l.httpTLS)
	closeAll(l.management)
	if l.node != nil {
		_ = l.node.Close()
	}
}

func closeAll[P port](ports []P) {
	for _, p := range ports {
		_ = p.Close() // nothing is left to be done about a port at the end
	}
}
