package admin

import (
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"

	"github.com/millrace/millrace/node/config"
)

// hosts are the names under which the node accepts requests, as hostOf spells them.
//
// The check prevents DNS rebinding. A hostile site can point its own name at this node
// after its page has loaded. The browser then treats the node as that site, so the page's
// requests have the same origin, come from the visitor's machine and can log in as guest.
// They still carry the site's name in the Host header. IP addresses and localhost always
// pass, because no site can own them.
type hosts []string

// hostNames collects the names of the node and the machine, the hosts of all configured
// addresses, and the setting http.hosts.
func hostNames(c *config.Config) []string {
	names := append([]string{c.NodeName, c.AdvertisedHost, c.AdvertisedTLSHost}, c.HTTPHosts...)
	for _, addr := range []string{
		c.HTTPAddr, c.HTTPTLSAddr, c.ManagementAddr, c.ManagementTLSAddr, c.StreamAddr, c.StreamTLSAddr, c.AMQPAddr, c.AMQPTLSAddr,
		c.KafkaAddr, c.KafkaTLSAddr, c.KafkaAdvertised, c.KafkaTLSAdvertised, c.NodeAddr, c.NodeAdvertised,
	} {
		if host, _, err := net.SplitHostPort(addr); err == nil {
			names = append(names, host)
		}
	}
	if machine, err := os.Hostname(); err == nil {
		short, _, _ := strings.Cut(machine, ".")
		names = append(names, machine, short)
	}
	return names
}

func hostsOf(names []string) hosts {
	var all hosts
	for _, name := range names {
		name = hostOf(name)
		if name != "" {
			all = append(all, name)
		}
	}
	return all
}

// include reports whether a Host header names this node.
func (h hosts) include(hostPort string) bool {
	host := hostOf(hostPort)
	if _, err := netip.ParseAddr(host); err == nil {
		return true
	}
	return host == "localhost" || strings.HasSuffix(host, ".localhost") || slices.Contains(h, host)
}

// hostOf normalizes a Host header: lower case, without port, brackets or final dot.
func hostOf(hostPort string) string {
	host, _, err := net.SplitHostPort(hostPort)
	if err != nil {
		host = strings.TrimSuffix(strings.TrimPrefix(hostPort, "["), "]")
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}
