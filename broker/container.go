package broker

import (
	"net/netip"
	"slices"

	"github.com/millrace/millrace/broker/socket"
)

// ContainerNetwork describes the networks of the container in which a single node runs.
//
// No one address suits all its clients. Those on the host come through a published port, and often
// can't reach the container's address. For those in other containers, localhost is their own container.
// The peer's address tells them apart. It has no bearing on a client's rights.
type ContainerNetwork struct {
	Gateways []netip.Addr   // of the default routes; an engine's proxy connects from there
	Subnets  []netip.Prefix // of the interfaces at the node's start
}

// advertised returns the address for one connection. host and port are the node's usual answer.
func (n *ContainerNetwork) advertised(conn *socket.Conn, host string, port int) (string, int) {
	if n == nil || conn.Proxied {
		return host, port
	}
	peer := conn.Peer.Addr().WithZone("")
	local := conn.Local.Addr().WithZone("")
	// A rootless engine's proxy connects from the container's own address.
	if peer.IsLoopback() || peer == local || slices.Contains(n.Gateways, peer) {
		return "localhost", port
	}
	if n.attached(local) && !n.attached(peer) { // the client may have dialled any address of the host
		return host, port
	}
	return local.String(), int(conn.Local.Port())
}

// AddressForPeer returns where this client reaches the node. host and port are what the client's port advertises outside a container.
func (c *Client) AddressForPeer(host string, port int) (string, int) {
	return c.config.Container.advertised(c.conn, host, port)
}

func (n *ContainerNetwork) attached(address netip.Addr) bool {
	return slices.ContainsFunc(n.Subnets, func(subnet netip.Prefix) bool { return subnet.Contains(address) })
}
