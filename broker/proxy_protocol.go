package broker

import (
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"

	"github.com/millrace/millrace/broker/admission"
	"github.com/millrace/millrace/broker/socket"
)

// proxies are the load balancers that name their clients by the PROXY protocol.
//
// Without that, all clients of a balancer share the limits for one address. Nothing else can tell
// them apart: a right password from a new client looks like a lucky guess of the one that keeps
// guessing. Only listed addresses may name a client, or a guesser would name a new one each time.
type proxies []netip.Prefix

func parseProxies(list []string) (all proxies, _ error) {
	for _, text := range list {
		network, err := netip.ParsePrefix(text)
		if address, bad := netip.ParseAddr(text); bad == nil {
			network, err = address.Unmap().Prefix(address.Unmap().BitLen())
		}
		if err != nil {
			return nil, fmt.Errorf("stream.proxies has %q: use an IP address, or a network such as 10.0.0.0/24", text)
		}
		if network.Bits() == 0 {
			return nil, fmt.Errorf("stream.proxies has %q, so any client could choose its own address: list only the load balancers", text)
		}
		all = append(all, network)
	}
	return all, nil
}

func (all proxies) include(address netip.Addr) bool {
	return slices.ContainsFunc(all, func(network netip.Prefix) bool { return network.Contains(address.WithZone("")) })
}

// learnPeer reads the header of a load balancer, and counts the connection for the client that it
// names. It does nothing for other connections.
func (c *Client) learnPeer() error {
	b := c.broker
	if !b.proxies.include(c.conn.Peer.Addr()) {
		return nil
	}
	if err := c.conn.ReadProxyHeader(c.frames.Until); err != nil {
		return err
	}
	c.setName()
	err := b.admission.Assign(c.ticket, c.conn.Peer.Addr())
	if err != nil {
		b.stats.refused.Add(1)
		c.warn(err)
	}
	return err
}

// HTTPProxyHeader lets Proxies send a header on the HTTP ports. It is optional there, because only some
// balancers send it with their probes. So a client could send one itself, and its address is not used.
func (config *Config) HTTPProxyHeader() admission.HeaderSkipper {
	all, _ := parseProxies(config.Proxies) // Validate checks them
	return func(conn net.Conn) (io.Reader, bool, error) {
		if peer, ok := conn.RemoteAddr().(*net.TCPAddr); ok && all.include(peer.AddrPort().Addr().Unmap()) {
			return socket.SkipProxyHeader(conn)
		}
		return conn, false, nil
	}
}
