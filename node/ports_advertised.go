package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
)

const advertisedTimeout = 5 * time.Second

// checkAdvertised logs whether an advertised address is reachable. Otherwise only clients
// would notice a name that doesn't resolve, and they report just a failed connection.
func checkAdvertised(ctx context.Context, addr string, log hclog.Logger) {
	dial, cancel := context.WithTimeout(ctx, advertisedTimeout)
	defer cancel()
	switch ips, err := dialAdvertised(dial, addr); {
	case err == nil:
		log.Info("the advertised address answers", "advertised", addr, "resolves", ips)
	case ctx.Err() == nil:
		log.Warn("the advertised address can't be reached from here: set advertised.host and advertised.port; "+
			"run millrace check advertised on a client's machine to test it", "advertised", addr, "error", err)
	}
}

// checkOwnHost warns if other nodes are sent to an advertised.host that is not this machine. That is
// right behind a NAT, but a load balancer would not lead them to this node.
func checkOwnHost(ctx context.Context, resolver Resolver, host string, log hclog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, advertisedTimeout)
	defer cancel()
	ips, err := resolver.LookupHost(ctx, host)
	own, unknown := net.InterfaceAddrs()
	if err != nil || unknown != nil || net.ParseIP(ips[0]).IsLoopback() {
		return
	}
	for _, address := range own {
		if network, ok := address.(*net.IPNet); ok && slices.ContainsFunc(ips, func(ip string) bool { return network.IP.Equal(net.ParseIP(ip)) }) {
			return
		}
	}
	log.Warn("other nodes are told to connect to advertised.host, which is not an address of this machine: "+
		"if it is a load balancer, set node.advertised", "advertised", host)
}

func dialAdvertised(ctx context.Context, addr string) (ips []string, err error) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	if ips, err = net.DefaultResolver.LookupHost(ctx, host); err != nil {
		return nil, fmt.Errorf("resolve %s: %w", host, err)
	}
	conn, err := (&net.Dialer{}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return ips, err
	}
	return ips, conn.Close()
}
