// Package ports holds a node's TCP ports.
//
// It covers the ports for clients and operators, not those between nodes.
package ports

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"

	"github.com/millrace/millrace/node/config"
)

// A Port is a TCP port that this process holds.
type Port interface {
	Addr() net.Addr
	Close() error
}

// Set holds a node's ports. A service has one port for each address of its host. The stream
// ports are only reserved until the node can serve clients.
type Set struct {
	Stream, StreamTLS         []*Reserved
	HTTP, HTTPTLS, Management []net.Listener
}

// Take takes all configured ports, or none.
func Take(c config.Config) (l Set, err error) {
	streamTLS := c.StreamTLSAddr
	if c.TLSCert == "" {
		streamTLS = "" // the setting has a default even without a certificate
	}
	listen := func(network, addr string) (net.Listener, error) {
		return new(net.ListenConfig).Listen(context.Background(), network, addr)
	}
	l.Stream, err = take(c.StreamAddr, reserve, err)
	l.StreamTLS, err = take(streamTLS, reserve, err)
	l.HTTPTLS, err = take(c.HTTPTLSAddr, listen, err)
	l.HTTP, err = take(c.HTTPAddr, listen, err)
	l.Management, err = take(c.ManagementAddr, listen, err)
	if err != nil {
		l.Close()
		return Set{}, err
	}
	return l, nil
}

// take opens addr, unless it is empty or an earlier call has failed. "localhost" means both
// loopback addresses, because clients may try either one. A machine without IPv6 gets one.
func take[P Port](addr string, open func(network, addr string) (P, error), failed error) ([]P, error) {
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
	number = strconv.Itoa(Number(four))
	six, err := open("tcp6", net.JoinHostPort("::1", number))
	if err != nil {
		return []P{four}, nil
	}
	return []P{four, six}, nil
}

// Open starts listening on reserved ports.
func Open(ports []*Reserved) ([]net.Listener, error) {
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

// Address returns the configured address with the actual port number.
func Address[P Port](addr string, on []P) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || len(on) == 0 {
		return ""
	}
	if host == "" {
		host = "localhost"
	}
	return net.JoinHostPort(host, strconv.Itoa(Number(on[0])))
}

// Close releases the ports that no server has taken over.
func (l *Set) Close() {
	closeAll(l.Stream)
	closeAll(l.StreamTLS)
	closeAll(l.HTTP)
	closeAll(l.HTTPTLS)
	closeAll(l.Management)
}

func closeAll[P Port](ports []P) {
	for _, p := range ports {
		_ = p.Close() // its server may have closed it already
	}
}

// Number returns the number of a port.
func Number(p Port) int { return p.Addr().(*net.TCPAddr).Port }

// SpecificHost returns the host of an address, or "" if it stands for all interfaces.
func SpecificHost(addr string) string {
	host, _, _ := net.SplitHostPort(addr)
	if net.ParseIP(host).IsUnspecified() {
		return ""
	}
	return host
}

// Advertise fills in the advertised hosts and ports that the configuration leaves open.
func (l *Set) Advertise(c *config.Config) (err error) {
	if c.AdvertisedHost = cmp.Or(c.AdvertisedHost, SpecificHost(c.StreamAddr)); c.AdvertisedHost == "" {
		if c.AdvertisedHost, err = os.Hostname(); err != nil {
			return fmt.Errorf("advertise this host: %w; set advertised.host", err)
		}
	}
	c.AdvertisedPort = cmp.Or(c.AdvertisedPort, Number(l.Stream[0]))
	c.AdvertisedTLSHost = cmp.Or(c.AdvertisedTLSHost, c.AdvertisedHost)
	if len(l.StreamTLS) > 0 {
		c.AdvertisedTLSPort = cmp.Or(c.AdvertisedTLSPort, Number(l.StreamTLS[0]))
	}
	return nil
}

// Exposed reports whether any port is open beyond loopback.
func (l *Set) Exposed() bool {
	return slices.ContainsFunc(slices.Concat(l.Stream, l.StreamTLS), exposed) || slices.ContainsFunc(slices.Concat(l.HTTP, l.HTTPTLS, l.Management), exposed)
}

func exposed[P Port](p P) bool { return !p.Addr().(*net.TCPAddr).IP.IsLoopback() }
